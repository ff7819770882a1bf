//go:build system

package backup_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
	"github.com/tierfs/tierfs/internal/testutil/uploadtest"
	"github.com/tierfs/tierfs/upload"
	"github.com/tierfs/tierfs/upload/backup"
)

// The backup copies a segment only once the owner of its directory can read it.
func TestPrivateSegmentIsNotBackedUp(t *testing.T) {
	w := &world{T: t, store: sim.New(sim.Options{})}
	v := replicatest.New(t, w.store, "v", 2)
	v.Start()
	manifests := uploadtest.New(upload.Options{Volume: v.Released, Store: bucket.Plain(w.store)}).Manifests(time.Hour)
	b := backup.New(backup.Options{
		Volume: &backup.Tiered{Volume: v.Volume, Root: v.Root, Prefix: replicatest.Prefix, Manifests: manifests, ManifestTimeout: time.Hour},
		Store:  bucket.Plain(w.store), Interval: interval,
	})
	partition := filepath.Join(v.Dir, replicatest.Partition)
	w.must(os.Chown(partition, 1234, 1234))
	w.must(os.WriteFile(filepath.Join(v.Dir, bucket.WatermarkFile), []byte("0\n1\nt 0 20\n"), 0o644))

	at := tail.Location{Dir: "p/v", ID: tail.IDOf(v.Owner.Identity().ID, replicatest.Group)}
	for _, mode := range []os.FileMode{0o600, 0o644} {
		w.must(os.Chmod(filepath.Join(partition, backing.SegmentName(0)), mode))
		roundErr := b.Round(t.Context())
		x, err := at.ReadIndex(t.Context(), bucket.Plain(w.store), 0)
		w.must(err)
		if pieces := x.Partitions[0].Pieces; (len(pieces) > 0) != (mode == 0o644) {
			t.Errorf("with the mode %v the backup has %v, after the error %v", mode, pieces, roundErr)
		}
	}
}
