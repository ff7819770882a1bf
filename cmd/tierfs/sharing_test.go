package main

import (
	"testing"

	"github.com/tierfs/tierfs/admin"
)

// The status says with whom a volume shares, however many there are.
func TestSharedWith(t *testing.T) {
	many := []string{"a", "b", "c", "d", "e", "f", "g", "h", "i", "j"}
	for want, s := range map[string]admin.Shared{
		"0 segments, 0 B; group c, with no other volume yet":                            {Group: "c"},
		"2 segments, 1.0 KiB, which saves about 512 B in the store; group c, with a, b": {Group: "c", Segments: 2, Bytes: 1024, SavedBytes: 512, Others: many[:2]},
		"2 segments, 1.0 KiB; group c, with a, b, c, d, e, f, g, h and 2 other volumes": {Group: "c", Segments: 2, Bytes: 1024, Others: many},
		"1 segment, 5 B; the settings no longer name a group":                           {Segments: 1, Bytes: 5},
	} {
		if got := sharedWith(&s); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}
