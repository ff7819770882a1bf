//go:build ci

package main

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
)

// Evict and rehydrate act on the topics of all patterns, and report a pattern that matches nothing.
func TestRepeatedTopic(t *testing.T) {
	w := newClusterWorld(t, 1, "clicks-0", "views-0")
	w.mount()
	wantEvicted := func(want ...string) {
		t.Helper()
		var got []string
		for _, name := range []string{"clicks-0", "orders-0", "views-0"} {
			type segment struct{ State string }
			list, _ := decoded[[]segment](w, 0, "ls", filepath.Join(w.backingDir, name))
			if slices.Contains(list, segment{"remote"}) {
				got = append(got, name)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q have evicted segments, want %q", got, want)
		}
	}
	if plan, _ := decoded[report.Eviction](w, 0, "evict", "--all", "--dry-run", "--topic", "c*", "--topic", "views", w.backingDir); plan.Evicted != 6 {
		t.Errorf("the dry run: %+v", plan)
	}
	w.must("evict", "--all", "--topic", "c*", "--topic", "views", w.backingDir)
	wantEvicted("clicks-0", "views-0")
	w.fails(1, []string{`no topic matches "veiws"`}, "evict", "--all", "--topic", "orders", "--topic", "veiws", w.backingDir)
	w.must("rehydrate", "--topic", "orders", "--topic", "views", w.backingDir)
	wantEvicted("clicks-0")
	typo := w.run("rehydrate", "--topic", "clicks", "--topic", "veiws", w.backingDir)
	if typo.code != 1 || !strings.Contains(typo.stdout, "3 segments") || !strings.Contains(typo.stderr, `no topic matches "veiws"`) {
		t.Errorf("a rehydration with one wrong topic: %+v", typo)
	}
	wantEvicted()
	if got := complete(t, "evict", w.backingDir, "--topic", "c"); !slices.Equal(got.values, []string{"clicks"}) {
		t.Errorf("the completion offers %+v", got)
	}
	w.stop()
}
