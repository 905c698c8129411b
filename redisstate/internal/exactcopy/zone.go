package exactcopy

import (
	"errors"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"time"
)

// JSON has only the offset of a time. Without the location, AddDate would ignore daylight saving time. The patch of a
// time is the name of its location, like "Local" or "Europe/Berlin". For a time.FixedZone it is the offset in seconds, a
// space, and the name.

var timeType = reflect.TypeFor[time.Time]()

// isTime reports whether t is time.Time, or a type that is defined as one.
func isTime(t reflect.Type) bool { return t.Kind() == reflect.Struct && t.ConvertibleTo(timeType) }

// timeOf returns the time in v, which is addressable.
func timeOf(v reflect.Value) *time.Time { return (*time.Time)(v.Addr().UnsafePointer()) }

// zonePatch compares two times. Decoding yields a local time if the offset is that of the process's time zone. So
// another process can need a patch that this one does not, for any time but UTC.
func zonePatch(original, decoded *time.Time, isForThisProcess bool) (_ Patch, isEqual bool) {
	if !original.Equal(*decoded) {
		return nil, false
	}
	if zone := zoneOf(*original); zone != zoneOf(*decoded) || zone != "UTC" && !isForThisProcess {
		return zone, true
	}
	_, want := original.Zone()
	_, got := decoded.Zone()
	return nil, got == want
}

func zoneOf(t time.Time) string {
	location := t.Location()
	abbreviation, offset := t.Zone()
	start, end := t.ZoneBounds()
	isFixed := start.IsZero() && end.IsZero() && abbreviation == location.String()
	switch {
	case location == time.Local: // its name depends on the variable TZ
		return "Local"
	case isFixed && location != time.UTC:
		return strconv.Itoa(offset) + " " + abbreviation
	}
	return location.String()
}

func applyZone(v reflect.Value, zone string) error {
	location, err := locationOf(zone)
	if err == nil {
		*timeOf(v) = timeOf(v).In(location)
	}
	return err
}

// locations saves reading a file for each time. It cannot outgrow the time zone database.
var locations sync.Map // name -> *time.Location

func locationOf(zone string) (*time.Location, error) {
	if seconds, name, isFixed := strings.Cut(zone, " "); isFixed {
		offset, _ := strconv.Atoi(seconds) // zoneOf has written it
		return time.FixedZone(name, offset), nil
	}
	if known, ok := locations.Load(zone); ok {
		return known.(*time.Location), nil //nolint:errcheck // the map has no other values
	}
	location, err := time.LoadLocation(zone)
	if err != nil {
		return nil, errors.New("this machine does not know the location of a time; import time/tzdata")
	}
	locations.Store(zone, location)
	return location, nil
}
