//go:build system

package backup_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
	"github.com/tierfs/tierfs/internal/testutil/uploadtest"
	"github.com/tierfs/tierfs/upload"
	"github.com/tierfs/tierfs/upload/backup"
)

// TestTiered runs the backup on a real volume with two sealed segments and an active one.
func TestTiered(t *testing.T) {
	w := &world{T: t, store: sim.New(sim.Options{})}
	v := replicatest.New(t, w.store, "v", 2)
	v.Start()
	manifests := uploadtest.New(upload.Options{Volume: v.Released, Store: bucket.Plain(w.store)}).Manifests(time.Hour)
	b := backup.New(backup.Options{
		Volume: &backup.Tiered{Volume: v.Volume, Root: v.Root, Prefix: replicatest.Prefix, Manifests: manifests, ManifestTimeout: time.Hour},
		Store:  bucket.Plain(w.store), Interval: interval,
	})
	var log []byte
	for i := range uint64(3) {
		data, err := os.ReadFile(filepath.Join(v.Dir, replicatest.Partition, backing.SegmentName(i*replicatest.PerSegment)))
		w.must(err)
		log = append(log, data...)
	}
	checkpoint := filepath.Join(v.Dir, bucket.WatermarkFile)
	commit := func(watermark int) {
		w.must(os.WriteFile(checkpoint, fmt.Appendf(nil, "0\n1\nt 0 %d\n", watermark), 0o644))
	}
	at := tail.Location{Dir: "p/v", ID: tail.IDOf(v.Owner.Identity().ID, replicatest.Group)}
	wantTail := func(from, next int) { // batches have four offsets and the same size
		t.Helper()
		w.must(b.Round(t.Context()))
		x, err := at.ReadIndex(t.Context(), bucket.Plain(w.store), 0)
		w.must(err)
		var got []byte
		for _, piece := range x.Partitions[0].Pieces {
			data, err := at.ReadPiece(t.Context(), bucket.Plain(w.store), x, piece)
			w.must(err)
			got = append(got, data...)
		}
		if !bytes.Equal(got, log[from*len(log)/120:next*len(log)/120]) || x.Node != "1" || x.Partitions[0].TopicID != replicatest.TopicID {
			t.Fatalf("want the offsets %d to %d, got %+v", from, next, x)
		}
	}

	commit(100)
	w.must(os.Chtimes(checkpoint, time.Time{}, time.Now().Add(-time.Hour))) // of an earlier topic
	wantTail(0, 0)
	if _, ok := w.store.Bytes(bucket.VolumeManifestKey("p", "v")); !ok {
		t.Error("the first round has written no manifest")
	}
	commit(100)
	wantTail(0, 100)
	v.Upload()
	commit(112)
	wantTail(80, 112)

	wantFinal := func(want bool) {
		t.Helper()
		w.must(b.Round(t.Context()))
		x, err := at.ReadIndex(t.Context(), bucket.Plain(w.store), 0)
		w.must(err)
		if x.Partitions[0].Final != want {
			t.Errorf("want final: %t, got %+v", want, x)
		}
	}
	wantFinal(false)
	w.must(os.WriteFile(filepath.Join(v.Dir, kafka.CleanShutdownFile), nil, 0o644))
	wantFinal(true)
	w.must(os.Remove(filepath.Join(v.Dir, kafka.CleanShutdownFile)))
	wantFinal(false)
}
