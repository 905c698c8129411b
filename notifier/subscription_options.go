package notifier

import "time"

// SubscribeOption is an option of Subscribe and SubscribeAll: After, FromStart or WithStatusSource.
type SubscribeOption func(*subscribeSettings)

// After makes the subscription begin with the events after a known one, so that a consumer can
// resume. Pass Epoch and ID of the last event that it got with an ID above 0. If the log does not
// hold all events after it any more, the subscription begins with a gap and a snapshot. An empty
// epoch means that of the present log.
func After(epoch string, id int64) SubscribeOption {
	return func(s *subscribeSettings) {
		s.begin = beginning{at: atPosition, from: position{epoch: epoch, id: id}}
	}
}

// FromStart makes the subscription begin with the oldest event in the log, without a snapshot.
func FromStart() SubscribeOption {
	return func(s *subscribeSettings) {
		s.begin = beginning{at: atStart}
	}
}

type subscribeSettings struct {
	begin  beginning
	source StatusSource // may be nil
}

func settingsOf(opts []SubscribeOption) (settings subscribeSettings) {
	for _, opt := range opts {
		opt(&settings)
	}
	return settings
}

// beginning says where a subscription begins.
type beginning struct {
	at    place
	from  position  // for atPosition
	seen  numbers   // for atPosition, if known: the entries that the subscription got before
	since time.Time // for atSnapshot: if set, it begins with the state at that time, and the events since
}

type place int

const (
	atSnapshot place = iota // the current state
	atPosition              // after a known event
	atStart                 // the oldest entry of the log
)
