package share

import "encoding/json"

// Referrer is the volume that wrote a reference.
type Referrer struct {
	Volume string // its [Group.Volume]; empty if the reference is unreadable
	ID     string // its id; empty if the reference does not record it
}

// ReferrerOf parses the content of a reference.
func ReferrerOf(ref []byte) Referrer {
	var s controlBody
	if json.Unmarshal(ref, &s) != nil {
		return Referrer{}
	}
	return Referrer{Volume: s.Volume, ID: s.ID}
}

// VolumeOf returns the [Group.Volume] in the content of a reference, or "".
func VolumeOf(ref []byte) string { return ReferrerOf(ref).Volume }
