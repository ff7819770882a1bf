package tier

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/source"
)

// A source whose evicted segments nothing explains any more is refused, by the name of what
// is missing; one that loses nothing is not.
func TestCheckState(t *testing.T) {
	evicted := func(w *world) { w.remote(0) }
	uploaded := func(w *world) { w.do(w.upload("t-0", 0)) }
	for _, c := range []struct {
		name    string
		prepare func(*world)
		lose    string // below the source
		says    string // "": it passes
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
			err := source.CheckState(t.Context(), w.root)
			if c.says == "" && err != nil || c.says != "" && (!errors.Is(err, source.ErrLostState) || !strings.Contains(err.Error(), c.says)) {
				t.Errorf("got %v, want %q", err, c.says)
			}
		})
	}
}

// Files of others that end in .remote, and evicted segments on another disk, are no loss.
func TestCheckStateOfOthers(t *testing.T) { bubble(t, testCheckStateOfOthers) }

func testCheckStateOfOthers(t *testing.T) {
	w := newWorld(t, 1)
	w.write("t-0/backup.remote", []byte("rsync"))
	w.do(os.RemoveAll(filepath.Join(w.path, ".tierfs")))
	if err := source.CheckState(t.Context(), w.root); err != nil {
		t.Error(err)
	}
	w.write("t-0/00000000000000000000.remote", nil) // an eviction that a crash left half way
	if err := source.CheckState(t.Context(), w.root); !errors.Is(err, source.ErrLostState) {
		t.Errorf("got %v", err)
	}
}
