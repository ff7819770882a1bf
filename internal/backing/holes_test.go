package backing

import (
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
)

// A hole is an index without a segment. A broker's transient states are not holes.
func TestHoles(t *testing.T) {
	const n = "00000000000000000042"
	for _, c := range []struct {
		what, path string
		names      []string
		kafka      bool // a hole in the Kafka layout
		unknown    bool // a hole while the layout is unknown
	}{
		{"the index alone", "t-0", []string{n + ".index"}, true, true},
		{"among other files", "t-0", []string{n + ".index", n + ".timeindex", n + ".snapshot", n + ".uploaded"}, true, true},
		{"a neighbour", "t-0", []string{n + ".index", "00000000000000000043.log"}, true, true},
		{"no index", "t-0", []string{n + ".snapshot", n + ".timeindex", n + ".txnindex"}, false, false},
		{"local", "t-0", []string{n + ".index", n + ".log"}, false, false},
		{"remote", "t-0", []string{n + ".index", n + ".remote"}, false, false},
		{"about to be deleted", "t-0", []string{n + ".index", n + ".log.deleted"}, false, false},
		{"about to be deleted, remote", "t-0", []string{n + ".index", n + ".log.deleted.remote"}, false, false},
		{"about to be replaced", "t-0", []string{n + ".index", n + ".log.swap"}, false, false},
		{"deleted", "t-0", []string{n + ".index.deleted", n + ".timeindex.deleted"}, false, false},
		{"only the log deleted", "t-0", []string{n + ".log.deleted"}, false, false},
		{"a marker of the index", "t-0", []string{n + ".index.remote"}, false, false},
		{"a topic being deleted", "t-0.6fd3-delete", []string{n + ".index"}, false, true},
		{"no partition", "somewhere", []string{n + ".index"}, false, true},
	} {
		t.Run(c.what, func(t *testing.T) {
			for kind, want := range map[layout.Kind]bool{layout.Kafka: c.kafka, "": c.unknown, layout.Generic: false} {
				var rules *layout.Broker
				if kind != "" {
					var err error
					if rules, err = layout.Find(kind, 0); err != nil {
						t.Fatal(err)
					}
				}
				if got := Holes(rules, c.path, c.names); slices.Equal(got, []uint64{42}) != want || len(got) > 0 != want {
					t.Errorf("layout %q: %v", kind, got)
				}
			}
		})
	}
}
