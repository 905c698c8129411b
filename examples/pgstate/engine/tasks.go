package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"strings"
	"text/template"
	"time"

	"go.yaml.in/yaml/v3"
)

// Task is a task of the YAML file. Once it is normalized, it is the config of an activity.
type Task struct {
	ID       string
	Needs    []string
	Settings `yaml:",inline"`
}

// Settings are the fields of a task that can have a default.
type Settings struct {
	Prompt   string            // a template, until it is normalized
	With     map[string]string // the values for that template
	Critical bool
	Duration time.Duration // of the mock model's work
}

const fileFormat = `a file has "defaults" and a list of "tasks", with prompt, with, critical and duration (like 2s); a task also has id and needs`

var validID = regexp.MustCompile(`^[\pL\pN_.-]{1,100}$`)

// parseTasks returns the normalized tasks of a YAML file.
func parseTasks(text []byte) ([]Task, error) {
	type file struct {
		Defaults Settings
		Tasks    []Task
	}
	// Only a Decoder rejects unknown fields, and only a Node knows its line. So the text is decoded twice.
	var checked file
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	decoder.KnownFields(true)
	if err := decoder.Decode(&checked); err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%w\n%s", err, fileFormat)
	}
	if err := decoder.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return nil, errors.New(`"---" starts a second document; put each workflow into its own file`)
	}
	var nodes struct{ Tasks []yaml.Node }
	if err := yaml.Unmarshal(text, &nodes); err != nil {
		return nil, err
	}
	if len(nodes.Tasks) == 0 {
		return nil, errors.New("no tasks; " + fileFormat)
	}

	var tasks []Task
	earlier := make(map[string]bool)
	for _, node := range nodes.Tasks {
		task, err := normalize(node, checked.Defaults)
		if err == nil {
			err = task.validate(earlier)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", node.Line, err)
		}
		earlier[task.ID] = true
		tasks = append(tasks, task)
	}
	return tasks, nil
}

// normalize applies the defaults to a task, and renders its prompt.
func normalize(node yaml.Node, defaults Settings) (Task, error) {
	task := Task{Settings: defaults}
	task.With = maps.Clone(defaults.With) // Decode adds the task's own values
	if err := node.Decode(&task); err != nil {
		return Task{}, err
	}
	prompt, err := template.New("prompt").Option("missingkey=error").Parse(task.Prompt)
	var rendered strings.Builder
	if err == nil {
		err = prompt.Execute(&rendered, task.With)
	}
	if err != nil {
		return Task{}, fmt.Errorf(`%w; write {{.name}} for a value that "with" defines`, err)
	}
	task.Prompt = rendered.String()
	return task, nil
}

func (t Task) validate(earlier map[string]bool) error {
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
