package share

import (
	"cmp"
	"encoding/json"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// Referrer is the volume that wrote a reference.
type Referrer struct {
	Volume string // its [Group.Volume]; empty if the reference is unreadable
	ID     string // its id; empty if the reference does not record it
	// Shift is not zero if the volume has the segment attached to another topic. Without it, a
	// recovery that has no manifest would take the volume for a replica of the original topic.
	Shift kafka.Shift
}

// ReferrerOf parses the content of a reference.
func ReferrerOf(ref []byte) Referrer {
	var s controlBody
	if json.Unmarshal(ref, &s) != nil {
		return Referrer{}
	}
	return Referrer{Volume: cmp.Or(s.Volume, s.AttachedBy), ID: s.ID, Shift: s.Shift}
}

// VolumeOf returns the [Group.Volume] in the content of a reference, or "".
func VolumeOf(ref []byte) string { return ReferrerOf(ref).Volume }
