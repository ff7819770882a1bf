//go:build system

package volume

import (
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/tiertest"
)

// TestSmallWritesOnFullDisk checks that a running broker can write its metadata on a disk without a
// free block. Such writes fail before they use the space that is reserved for a startup or for
// dirty pages.
func TestSmallWritesOnFullDisk(t *testing.T) {
	w := &dirtyPagesWorld{fullWorld: newFullWorldOn(t, tiertest.Disk(t, 256<<20, 0), 8, 0, 0, 2), fullEvents: make(chan bool, 100)}
	w.tune = func(o *Options) { o.Writeback, o.DirtyCap = true, testCap }
	w.start()
	w.v.Disk.Reserve.Resize() // allocates the startup reserve
	w.do(tiertest.Fill(filepath.Join(w.path, "fill")))
	written := 0
	for w.v.Startups.AllowsSmallWrite(0) {
		b, off := w.accept(64 << 10)
		w.do(w.write(t.Context(), b, off, func() {}))
		written += len(b)
		if written > 4<<20 {
			t.Fatal("small writes use up the reserve")
		}
	}
	if !w.v.Disk.Reserve.Full() || written < 1<<20 {
		t.Errorf("full: %v, and it took %d bytes", w.v.Disk.Reserve.Full(), written)
	}
	if need, has := w.v.Disk.Reserve.SpaceForStartup(); has < need {
		t.Errorf("%d bytes are left for a start, which needs %d", has, need)
	}
	w.wantAll()
}
