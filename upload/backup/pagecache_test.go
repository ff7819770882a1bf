//go:build system

package backup_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
	"github.com/tierfs/tierfs/upload/backup"
)

// The backup drops the pages that it has read, except those that an upload has verified and has yet
// to send.
func TestBackupLeavesPagesToUpload(t *testing.T) {
	t.Setenv("TMPDIR", disktest.Mount(t, disktest.Ext4, disktest.Smallest, "")) // tmpfs cannot drop pages
	for name, uploading := range map[string]bool{"during an upload": true, "after an aborted upload": false} {
		t.Run(name, func(t *testing.T) {
			w := &world{T: t, store: sim.New(sim.Options{})}
			v := replicatest.New(t, w.store, "v", 1)
			v.Close()
			log, _, _ := segmenttest.Kafka(0, 10, replicatest.PerSegment/10, 200<<10)
			path := filepath.Join(v.Dir, replicatest.Partition, backing.SegmentName(0))
			w.must(os.WriteFile(path, log, 0o644))
			v.Open()
			v.Start()
			w.must(os.WriteFile(filepath.Join(v.Dir, bucket.WatermarkFile), []byte("0\n1\nt 0 40\n"), 0o644))
			f, err := os.Open(path)
			w.must(err)
			defer f.Close()
			cached := func() int {
				n, err := linux.CachedBytes(int(f.Fd()))
				w.must(err)
				return int(n)
			}

			p, _ := v.Table.PartitionOf(replicatest.Partition)
			verified, err := v.Transfers.Verify(t.Context(), p, p.Segments()[0])
			w.must(err)
			defer verified.Close()
			if !uploading {
				verified.Close()
			}
			tiered := &backup.Tiered{Volume: v.Volume, Root: v.Root, Prefix: replicatest.Prefix}
			w.must(backup.New(backup.Options{Volume: tiered, Store: bucket.Plain(w.store), Interval: time.Minute}).Round(t.Context()))
			if n := cached(); (uploading && n < len(log)) || (!uploading && n > len(log)/2) {
				t.Errorf("%d of %d bytes are cached after a round", n, len(log))
			}
			verified.Close()
			if n := cached(); uploading && n > 0 {
				t.Errorf("%d bytes are cached after the upload", n)
			}
		})
	}
}
