package remote

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/marker"
)

// A long range without an index entry is divided at batch boundaries.
func TestCompleteIndex(t *testing.T) {
	const maxGap = 2 * startSpacing
	log, _, next := segmenttest.Kafka(0, 100, 10, 10_000)
	s := Segment{Stem: "s", Marker: marker.Marker{End: next - 1, Size: int64(len(log))}}
	store := sim.New(sim.Options{})
	if _, err := store.Put(t.Context(), s.Key(), objstore.BytesBody(bytes.Clone(log)), objstore.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	dir, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	chunks, err := chunkcache.New(chunkcache.Options{Dir: int(dir.Fd()), Store: store})
	if err != nil {
		t.Fatal(err)
	}
	defer chunks.Close()
	batch := s.Marker.Size / 100
	complete := func(starts ...int64) ([]int64, error) {
		return Cache{Chunks: chunks, Store: bucket.Plain(store)}.completeIndex(t.Context(), s, segment.Kafka, starts, maxGap)
	}
	starts, err := complete(0, batch)
	if err != nil {
		t.Fatal(err)
	}
	for i, end := range append(slices.Clone(starts[1:]), s.Marker.Size) {
		covered, err := segment.Check(log[starts[i]:end], segment.Kafka, 0, next)
		if size := end - starts[i]; err != nil || covered != size || size == 0 || size > maxGap {
			t.Errorf("[%d, %d) is not a short run of whole batches: %v", starts[i], end, err)
		}
	}
	if _, err := complete(0, batch+1); !errors.Is(err, objstore.ErrBadObject) {
		t.Errorf("with a wrong index: %v", err)
	}
	if err := store.Delete(t.Context(), s.Key()); err != nil {
		t.Fatal(err)
	}
	if _, err := complete(0); !errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrBadObject) {
		t.Errorf("without the object: %v", err)
	}
}
