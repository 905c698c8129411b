package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"text/template"
	"time"

	"go.yaml.in/yaml/v3"
)

// Task is a task of the YAML file. Once it is normalized, with its defaults applied and its prompt rendered, it is the
// config of an activity.
type Task struct {
	ID       string
	Needs    []string
	Prompt   string // a template, until it is normalized
	With     values // the values for the template in Prompt
	Critical bool
	Duration time.Duration // how long the mock model takes to answer
}

// expected describes the valid values of each field, for error messages. The YAML decoder's own errors would name Go
// types.
var expected = map[string]string{
	"tasks": "a list", "id": "text", "needs": "an id or a list of ids", "prompt": `text, in quotes if it starts with "{{"`,
	"with": "distinct names with one value each, like {city: Oslo}", "critical": "true or false", "duration": "a number with a unit, like 2s",
}

var validID = regexp.MustCompile(`^[\pL\pN_.-]{1,100}$`)

// parseTasks returns the normalized tasks of a YAML file.
func parseTasks(text []byte) ([]Task, error) {
	var file, defaults yaml.Node
	var nodes []yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	if err := decoder.Decode(&file); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if hasMoreContent(decoder) {
		return nil, errors.New(`"---" starts a second document; put each workflow into its own file`)
	}
	if err := decodeFields(&file, map[string]any{"defaults": &defaults, "tasks": &nodes}); err != nil {
		return nil, err
	}
	if len(nodes) == 0 {
		return nil, errors.New(`no tasks; add a list like "tasks: [{id: greet, prompt: Hello}]"`)
	}

	tasks := make([]Task, len(nodes))
	earlier := make(map[string]bool)
	for i, node := range nodes {
		task := &tasks[i]
		if err := task.decode(&defaults, &node); err != nil {
			return nil, err
		}
		if err := cmp.Or(task.render(), task.validate(earlier)); err != nil {
			return nil, fmt.Errorf("line %d: %w", node.Line, err)
		}
		earlier[task.ID] = true
	}
	return tasks, nil
}

// hasMoreContent reports whether a further document has content. A trailing "---" starts an empty document.
func hasMoreContent(decoder *yaml.Decoder) bool {
	for {
		var content any
		if err := decoder.Decode(&content); err != nil || content != nil {
			return !errors.Is(err, io.EOF)
		}
	}
}

// decode applies the defaults, and then the task's own fields.
func (t *Task) decode(defaults, own *yaml.Node) error {
	t.With = make(values)
	fields := map[string]any{"prompt": &t.Prompt, "with": &t.With, "critical": &t.Critical, "duration": &t.Duration}
	err := decodeFields(defaults, fields)
	fields["id"], fields["needs"] = &t.ID, &t.Needs
	return cmp.Or(err, decodeFields(own, fields))
}

func (t *Task) render() error {
	prompt, err := template.New("prompt").Option("missingkey=error").Parse(t.Prompt)
	var rendered strings.Builder
	if err == nil {
		err = prompt.Execute(&rendered, t.With)
	}
	if err != nil {
		cause, _, _ := strings.Cut(err.Error(), " in type ") // drops the name of a Go type from the message
		return fmt.Errorf(`%s; write {{.name}} for a value that "with" defines`, cause)
	}
	t.Prompt = rendered.String()
	return nil
}

func (t *Task) validate(earlier map[string]bool) error {
	switch {
	case !validID.MatchString(t.ID):
		return errors.New(`give the task an id of 1 to 100 letters, digits, "_", "." or "-"`)
	case earlier[t.ID]:
		return fmt.Errorf("an earlier task has the id %q too; rename one", t.ID)
	case t.Duration < 0 || t.Duration > time.Minute:
		return fmt.Errorf("the duration is %v; use 0s to 1m", t.Duration)
	case strings.ContainsRune(t.Prompt, 0):
		return errors.New("remove the NUL character from the prompt; PostgreSQL cannot store it")
	}
	for _, id := range t.Needs {
		if !earlier[id] { // this also rules out cycles
			return fmt.Errorf("%q needs %q; define that task above this one", t.ID, id)
		}
	}
	return nil
}

// decodeFields decodes each field of a mapping into the target of that name.
func decodeFields(node *yaml.Node, targets map[string]any) error {
	known := strings.Join(slices.Sorted(maps.Keys(targets)), ", ")
	var fields map[string]yaml.Node
	if err := node.Decode(&fields); err != nil && strings.Contains(err.Error(), "already defined") {
		return err
	} else if err != nil {
		return fmt.Errorf(`line %d: write "field: value", with the fields %s`, node.Line, known)
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		value, line := fields[name], fields[name].Line
		if i := slices.IndexFunc(node.Content, func(key *yaml.Node) bool { return key.Value == name }); i%2 == 0 {
			line = node.Content[i].Line // Content alternates names and values, and a value can start on a later line
		}
		if name == "needs" && value.ShortTag() != "!!seq" {
			value = yaml.Node{Kind: yaml.SequenceNode, Content: []*yaml.Node{new(value)}}
		}
		if targets[name] == nil {
			return fmt.Errorf("line %d: field %s not found; use %s", line, name, known)
		}
		if value.ShortTag() == "!!null" {
			continue
		}
		if err := value.Decode(targets[name]); errors.Is(err, errNoValue) {
			return err
		} else if err != nil {
			return fmt.Errorf("line %d: %s must be %s", line, name, expected[name])
		}
	}
	return nil
}

// values holds the variables of a prompt template. Booleans are decoded, and all other values stay text exactly as
// written, so that 007 and 1.10 keep their zeros.
type values map[string]any

// errNoValue rejects a name without a value. YAML reads {sum: 1,200} as a sum of 1, and the name "200".
var errNoValue = errors.New(`has no value; put text with a comma in quotes, like {sum: "1,200"}, and write "" for empty text`)

// UnmarshalYAML adds to the values that the defaults have set.
func (v values) UnmarshalYAML(node *yaml.Node) error {
	var typed map[string]any
	var texts map[string]string
	var written map[string]yaml.Node
	err := cmp.Or(node.Decode(&typed), node.Decode(&texts), node.Decode(&written))
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		if typed[name] == nil && written[name].Value == "" {
			return fmt.Errorf("line %d: the name %q %w", written[name].Line, name, errNoValue)
		}
		v[name] = texts[name]
		if boolean, ok := typed[name].(bool); ok {
			v[name] = boolean
		}
	}
	return err
}
