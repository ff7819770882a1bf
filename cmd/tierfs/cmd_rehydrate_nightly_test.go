//go:build nightly

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// After --off for all topics, later topics are not tiered, even if no earlier one is left and
// another daemon has taken over. After --off for one topic they are, and unmount says what follows.
func TestRehydrateOffAndLaterTopics(t *testing.T) {
	for topic, tiered := range map[string]bool{"": false, "*": false, "orders": true} {
		t.Run(topic, func(t *testing.T) {
			w := newWorld(t, 2)
			w.mount()
			w.must("evict", "--all", w.backingDir)
			args := []string{"rehydrate", "--off", w.backingDir}
			if topic != "" {
				args = append(args, "--topic", topic)
			}
			if out := w.must(args...); strings.Contains(out, "created later") == tiered {
				t.Errorf("got %s", out)
			}
			must(t, os.RemoveAll(filepath.Join(w.backingDir, "orders-0")))
			w.must("upgrade", w.backingDir)
			w.addTopic("later")
			if out := w.must("evict", "--all", w.backingDir); (w.status().Segments["remote"] > 0) != tiered {
				t.Errorf("got %s", out)
			}
			if r := w.run("unmount", w.backingDir); r.code == 0 && strings.Contains(r.stderr, "stays locked") != tiered {
				t.Errorf("unmount says %q", r.stderr)
			} else if r.code != 0 { // another test's mount namespace has a copy of the mount
				w.must("unmount", w.backingDir)
			}
			if _, err := os.Lstat(filepath.Join(w.backingDir, ".tierfs")); (err == nil) != tiered {
				t.Errorf(".tierfs: %v", err)
			}
		})
	}
}
