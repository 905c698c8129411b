// Package limitadmin is the operator's side of package limits: the CLI, the web UI and the plugin's methods for
// operators use it. No activity needs it.
//
// An [Admin] changes limits, and lists them from what workers have stored in Redis. A [Lister] adds the holders of
// permits, which are on the lock masters. A [Preview] repeats such a list for a screen, without waiting for a long scan.
//
// Package limits declares the stored formats. Its integration tests cover both packages, because they check that a
// worker sees each change.
package limitadmin
