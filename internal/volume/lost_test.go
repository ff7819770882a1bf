package volume

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
)

// A backing directory whose evicted segments can no longer be located is refused, and the error
// names the missing file. A directory that would lose nothing is accepted.
func TestCheckState(t *testing.T) {
	evicted := func(w *world) { w.remote(0) }
	uploaded := func(w *world) { w.do(w.upload("t-0", 0)) }
	for _, c := range []struct {
		name    string
		prepare func(*world)
		lose    string // relative to the backing directory
		says    string // empty if the check passes
	}{
		{"whole", evicted, "", ""},
		{"all of it", evicted, ".tierfs", ".tierfs is missing, and the data of 1 evicted segment (first: t-0/00000000000000000000.remote"},
		{"the identity", evicted, ".tierfs/volume", ".tierfs/volume is missing, and the data of 1 evicted"},
		{"the registry", evicted, ".tierfs/partitions", ".tierfs/partitions/* is missing, and the data of 1 evicted"},
		{"all of it, nothing evicted", uploaded, ".tierfs", ""},
		{"the identity, nothing evicted", uploaded, ".tierfs/volume", "remove .tierfs"},
		{"the registry, nothing evicted", uploaded, ".tierfs/partitions", ""},
		{"nothing uploaded", func(*world) {}, ".tierfs/volume", ""},
	} {
		runInBubble(t, c.name, func(t *testing.T) {
			w := newWorld(t, 3)
			c.prepare(w)
			if c.lose != "" {
				w.do(os.RemoveAll(filepath.Join(w.path, c.lose)))
			}
			err := backing.CheckState(t.Context(), w.root)
			if (c.says == "" && err != nil) || (c.says != "" && (!errors.Is(err, backing.ErrLostState) || !strings.Contains(err.Error(), c.says))) {
				t.Errorf("got %v, want %q", err, c.says)
			}
		})
	}
}

// Unrelated files that end in .remote, and evicted segments on another disk, do not count as a
// loss.
func TestCheckStateOfOthers(t *testing.T) { bubble(t, testCheckStateOfOthers) }

func testCheckStateOfOthers(t *testing.T) {
	w := newWorld(t, 1)
	w.write("t-0/backup.remote", []byte("rsync"))
	w.do(os.RemoveAll(filepath.Join(w.path, ".tierfs")))
	if err := backing.CheckState(t.Context(), w.root); err != nil {
		t.Error(err)
	}
	w.write("t-0/00000000000000000000.remote", nil) // an eviction that a crash has interrupted
	if err := backing.CheckState(t.Context(), w.root); !errors.Is(err, backing.ErrLostState) {
		t.Errorf("got %v", err)
	}
}
