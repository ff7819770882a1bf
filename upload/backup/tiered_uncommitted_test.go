//go:build system

package backup_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
	"github.com/tierfs/tierfs/upload/backup"
)

// On a saturated disk, the backup leaves a sealed segment to its upload. But a segment that reaches
// beyond the high watermark gets no upload, so the backup must store its committed records.
func TestUncommittedSegmentIsNotQueued(t *testing.T) {
	t.Setenv("TMPDIR", disktest.Mount(t, disktest.Ext4, disktest.Smallest, "")) // tmpfs cannot drop pages
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, store: sim.New(sim.Options{})}
		v := replicatest.New(t, w.store, "v", 1)
		v.Start()
		f, err := os.Open(filepath.Join(v.Dir, replicatest.Partition, backing.SegmentName(0)))
		w.must(err)
		defer f.Close()
		w.must(f.Sync())
		w.must(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))

		otherUpload := v.Pacer.For(t.Context(), diskpacer.Upload)
		w.must(diskpacer.Write(otherUpload, 0, 1, func(_, _ int64) error { return nil }))
		v.Pacer.WroteBack(time.Second)

		tiered := &backup.Tiered{Volume: v.Volume, Root: v.Root, Prefix: replicatest.Prefix}
		for watermark, want := range map[int]bool{replicatest.PerSegment: true, replicatest.PerSegment - 4: false} {
			w.must(os.WriteFile(filepath.Join(v.Dir, bucket.WatermarkFile), fmt.Appendf(nil, "0\n1\nt 0 %d\n", watermark), 0o644))
			logs, err := tiered.Logs()
			w.must(err)
			if got := logs[0].Segments[0].Queued(); got != want {
				t.Errorf("with the high watermark at %d, Queued returns %t", watermark, got)
			}
		}
	})
}
