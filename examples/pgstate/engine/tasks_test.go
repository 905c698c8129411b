package main

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

const plainFile = `defaults:
  critical: true
  duration: 2s
  with: {city: Oslo, country: NO}
tasks:
  - id: a
    prompt: |
      {{.city}}
      {{.country}}
    with: {city: Bodø, code: 007}
  - id: b
    needs: [a]
    critical: false
    duration: 0s
    prompt: "{{.city}}"
`

const fileWithAnchors = `tasks:
  - &first
    id: &id a
    critical: true
    duration: 2s
    prompt: "{{.city}}\n{{.country}}\n"
    with: {<<: &place {city: Oslo, country: NO}, city: Bodø, code: 007}
  - {<<: *first, id: b, needs: [*id], critical: false, duration: 0s, prompt: "{{.city}}", with: *place}
`

func TestParseTasks_normalizes_each_spelling_of_a_file_alike(t *testing.T) {
	t.Parallel()
	want := []Task{
		{ID: "a", Prompt: "Bodø\nNO\n", With: values{"city": "Bodø", "country": "NO", "code": "007"}, Critical: true, Duration: 2 * time.Second},
		{ID: "b", Needs: []string{"a"}, Prompt: "Oslo", With: values{"city": "Oslo", "country": "NO"}},
	}
	commented := "# a comment\n---\n" + strings.ReplaceAll(plainFile, "id: a", "id: a # another")
	for name, text := range map[string]string{
		"plain":           plainFile,
		"CRLF":            strings.ReplaceAll(plainFile, "\n", "\r\n"),
		"byte order mark": "\uFEFF" + plainFile,
		"comments":        commented,
		"all three":       "\uFEFF" + strings.ReplaceAll(commented, "\n", "\r\n"),
		"trailing ---":    plainFile + "---\n# the end\n---",
		"one need":        strings.ReplaceAll(plainFile, "[a]", "a"),
		"one alias":       strings.ReplaceAll(fileWithAnchors, "[*id]", "*id"),
		"anchors":         fileWithAnchors,
	} {
		if got, err := parseTasks([]byte(text)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v; want %+v", name, got, err, want)
		}
	}
}

func TestParseTasks_keeps_booleans_apart_from_text(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]string{"false": "no", "False": "no", `""`: "no", "null": "no", `"1,200"`: "1,200", "true": "true", `"False"`: "False", "1.10": "1.10"} {
		tasks, err := parseTasks([]byte("defaults:\n  with:\ntasks: [{id: a, prompt: '{{if .x}}{{.x}}{{else}}no{{end}}', with: {x: " + value + "}}]"))
		if err != nil || tasks[0].Prompt != want {
			t.Errorf("%s: got %+v, %v; want %q", value, tasks, err, want)
		}
	}
}

func TestParseTasks_names_the_line_and_the_cause_of_a_mistake(t *testing.T) {
	t.Parallel()
	const first = "tasks:\n- id: a\n"
	for _, test := range []struct{ text, want string }{
		{text: "", want: "no tasks"},
		{text: first + "  promt: x", want: "line 3: field promt not found"},
		{text: first + "  <<: {promt: x}", want: "line 3: field promt not found"},
		{text: first + "default: {}", want: "line 3: field default not found"},
		{text: first + "defaults: {id: a}", want: "line 3: field id not found"},
		{text: first + "  id: b", want: `line 3: mapping key "id" already defined`},
		{text: first + "  with: {x: 1, x: 2}", want: "line 3: with must be distinct"},
		{text: first + "  duration: 2", want: "line 3: duration must be"},
		{text: first + "  critical: maybe", want: "line 3: critical must be"},
		{text: first + "  needs: {a: b}", want: "line 3: needs must be"},
		{text: first + "  with: {x: [1]}", want: "line 3: with must be"},
		{text: first + "  prompt: {{.x}}", want: "line 3: prompt must be"},
		{text: first + "  need:\n  - b", want: "line 3: field need not found"},
		{text: first + "  with: {x: y}\n  prompt: a{{.x.y}}", want: "can't evaluate field y; write"},
		{text: first + "- b", want: `line 3: write "field: value"`},
		{text: "tasks: a", want: "line 1: tasks must be a list"},
		{text: first + "  duration: 2h", want: "line 2: the duration"},
		{text: first + "  needs: [a]", want: `line 2: "a" needs "a"`},
		{text: first + "  prompt: Hi {{.name}}", want: `no entry for key "name"`},
		{text: first + `  prompt: "\0"`, want: "line 2: remove the NUL"},
		{text: first + "- id: a", want: "line 3: an earlier task"},
		{text: first + "-", want: "line 3: give the task an id"},
		{text: first + "  with: {sum: 1,200}", want: `line 3: the name "200" has no value; put text with a comma in quotes`},
		{text: first + "  with: {<<: {city: Oslo, Norway}}", want: `line 3: the name "Norway" has no value`},
		{text: first + "defaults:\n  with:\n    color: #fff", want: `line 5: the name "color" has no value`},
		{text: first + "---\n---\n" + first, want: "second document"},
		{text: first + "---\n[", want: "second document"},
		{text: first + "---\n" + first, want: "second document"},
	} {
		if _, err := parseTasks([]byte(test.text)); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%q: got %v; want %q", test.text, err, test.want)
		}
	}
}
