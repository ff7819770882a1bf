package main

import (
	"testing"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/upload"
)

// What a volume saves follows from the last comparison with the store, or from what the daemon has stored since if that is more.
func TestSavedBytes(t *testing.T) {
	kept := upload.Housekept{SharedBytes: 300, SharedPart: 100}
	for _, c := range []struct {
		kept  upload.Housekept
		moved metrics.Moved
		want  int64
	}{
		{upload.Housekept{}, metrics.Moved{}, 0},
		{kept, metrics.Moved{}, 600},
		{kept, metrics.Moved{UploadedBytes: 10}, 600},
		{kept, metrics.Moved{UploadedBytes: 500, AdoptedBytes: 500}, 450},
		{upload.Housekept{}, metrics.Moved{AdoptedBytes: 1}, 900},
	} {
		if got := savedBytes(900, c.kept, c.moved); got != c.want {
			t.Errorf("%+v, %+v: %d, want %d", c.kept, c.moved, got, c.want)
		}
	}
}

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
