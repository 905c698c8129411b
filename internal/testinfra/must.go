package testinfra

// Must ends the test if there is an error. Packages declare `var must = testinfra.Must`. t is a testing.TB or a *rapid.T.
func Must(t interface {
	Helper()
	Fatal(...any)
}, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
