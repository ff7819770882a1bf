//go:build system

package upload

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/tiertest"
	"github.com/tierfs/tierfs/upload/evict"
)

// A volume that has no space left for write-back is checked periodically, even while nothing may be
// evicted.
func TestFullVolumeIsChecked(t *testing.T) {
	disk := tiertest.SmallDisk(t, 0)
	bubble(t, func(w *world) {
		w.path = disk
		w.write("meta.properties", []byte("node.id=1\n"))
		w.fill("a-0", 2)
		w.tier.DirtyCap = 1 << 20
		w.open()
		w.b.Gate.Pause()
		eaten := filepath.Join(disk, "eaten")
		w.do(tiertest.Fill(eaten))
		failed := false
		w.do(w.v.Disk.Reserve.Writeback(t.Context(), func() error {
			if !failed {
				failed = true
				return unix.ENOSPC
			}
			return nil
		}))
		w.after(time.Minute)
		if !w.v.Disk.Reserve.Full() || w.v.Disk.Reserve.ForWriteback() >= w.tier.DirtyCap {
			t.Fatalf("full: %v, reserve %d", w.v.Disk.Reserve.Full(), w.v.Disk.Reserve.ForWriteback())
		}
		w.do(os.Remove(eaten))
		w.after(2 * evict.CheckInterval)
		if w.v.Disk.Reserve.Full() || w.v.Disk.Reserve.ForWriteback() < w.tier.DirtyCap {
			t.Errorf("with free space: full: %v, reserve %d", w.v.Disk.Reserve.Full(), w.v.Disk.Reserve.ForWriteback())
		}
	})
}
