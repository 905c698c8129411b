package worker

import (
	"cmp"
	"reflect"
	"strings"

	"go.opentelemetry.io/otel"
)

// warnOfOverwrittenEvents logs one warning for all fields of Events that the plugin replaces with another value.
// namespace is the prefix of the plugin's keys, which is only known once the plugin connects.
func (o Options) warnOfOverwrittenEvents(namespace string) {
	given, used := o.Events, o.forPublisher()
	var fields, remedies []string
	for _, f := range []struct {
		name, option string
		given, used  any
	}{
		{"Namespace", "Redis.Namespace", given.Namespace, namespace},
		{"ChannelPrefix", "ChannelPrefix", given.ChannelPrefix, used.ChannelPrefix},
		{"Sharded", "ShardedEvents", given.Sharded, used.Sharded},
		{"DrainTimeout", "FlushTimeout", given.DrainTimeout, used.DrainTimeout},
		{"Logger", "Logger", given.Logger, used.Logger},
		{"Registerer", "Registerer", given.Registerer, used.Registerer},
		{"TracerProvider", "TracerProvider", given.TracerProvider, cmp.Or(used.TracerProvider, otel.GetTracerProvider())},
	} {
		if isOverwritten(f.given, f.used) {
			fields = append(fields, "Events."+f.name)
			remedies = append(remedies, "Options."+f.option)
		}
	}
	if len(fields) > 0 {
		o.Logger.Warn("the plugin ignores some fields of Options.Events",
			"fields", strings.Join(fields, ", "), "remedy", "set "+strings.Join(remedies, ", ")+" instead")
	}
}

// isOverwritten reports whether a program has set a field, and the plugin uses another value.
func isOverwritten(given, used any) bool {
	value := reflect.ValueOf(given)
	switch {
	case !value.IsValid() || value.IsZero():
		return false
	case !value.Comparable(): // comparing would panic, as for a Registerer that is a struct with a map
		return value.Type() != reflect.TypeOf(used)
	}
	return given != used
}
