package worker

import (
	"encoding/json"
	"fmt"
	"log/slog"
)

// redacted describes o without its URLs, which may contain passwords.
func (o Options) redacted() string {
	return fmt.Sprintf("worker.Options{Redis: %v, %d LockURLs, the rest left out}", o.Redis, len(o.LockURLs))
}

// Format prints where Redis is, whatever the verb, so that passwords do not get into logs.
func (o Options) Format(f fmt.State, _ rune) { _, _ = fmt.Fprint(f, o.redacted()) }

// LogValue returns what Format prints.
func (o Options) LogValue() slog.Value { return slog.StringValue(o.redacted()) }

// MarshalJSON returns what Format prints, as a JSON string. Options cannot be restored from it.
func (o Options) MarshalJSON() ([]byte, error) { return json.Marshal(o.redacted()) }

// A Plugin prints as its name. It gets these methods from an embedded field, so that they also cover a
// Plugin that is printed by value: a value receiver of Plugin itself would copy its mutex.

// Format prints the plugin's name, whatever the verb, so that passwords do not get into logs.
func (clientBase) Format(f fmt.State, _ rune) { _, _ = fmt.Fprint(f, Name) }

// LogValue returns the plugin's name.
func (clientBase) LogValue() slog.Value { return slog.StringValue(Name) }
