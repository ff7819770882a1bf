package remote_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/testutil/shifttest"
	"github.com/tierfs/tierfs/marker"
)

// attachedObject is a stored segment and a chunk cache.
type attachedObject struct {
	t     *testing.T
	store *sim.Store
	cache remote.Cache
	rec   marker.Marker
	index []byte // nil if reads have no index
}

func newAttachedObject(t *testing.T, log, index []byte, withSums bool) *attachedObject {
	t.Helper()
	a := &attachedObject{t: t, store: sim.New(sim.Options{}), index: index}
	a.rec = marker.Marker{End: 1 << 20, Size: int64(len(log)), LogHash: xxh3.Hash128(log).Bytes()}
	_, err := a.store.Put(t.Context(), "s.log", objstore.BytesBody(log), objstore.PutOptions{})
	if withSums {
		var sums segment.BlockChecksumsWriter
		_, _ = sums.Write(log)
		a.rec.Flags = marker.FlagBlockChecksums
		err = errors.Join(err, storetest.ErrOf(a.store.Put(t.Context(), "s.sums", objstore.BytesBody(sums.Marshal(a.rec.LogHash)), objstore.PutOptions{})))
	}
	dir, errDir := os.Open(t.TempDir())
	if err = errors.Join(err, errDir); err != nil {
		t.Fatal(err)
	}
	chunks, err := chunkcache.New(chunkcache.Options{Dir: int(dir.Fd()), Store: a.store, ChunkSize: 256 << 10})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = errors.Join(chunks.Close(), dir.Close()) })
	a.cache = remote.Cache{Chunks: chunks, Store: bucket.Plain(a.store)}
	return a
}

// object describes the segment as package volume does.
func (a *attachedObject) object(shift kafka.Shift) chunkcache.Object {
	o := a.cache.Object(remote.Segment{Stem: "s", Marker: a.rec, Shift: shift})
	if a.rec.Flags&marker.FlagBlockChecksums == 0 {
		o.Check = func(data []byte) (int64, error) { return segment.Check(data, segment.Kafka, 0, a.rec.End) }
	}
	if a.index != nil {
		o.Index = func(context.Context) ([]int64, error) { return segment.Boundaries(a.index, a.rec.Size, segment.Kafka) }
	}
	return o
}

func (a *attachedObject) wantRange(o chunkcache.Object, want []byte, off, n int) {
	a.t.Helper()
	got := make([]byte, min(n, len(want)-off))
	if err := a.cache.Chunks.ReadAt(a.t.Context(), o, got, int64(off)); err != nil || !bytes.Equal(got, want[off:off+len(got)]) {
		a.t.Fatalf("%d bytes at %d of %s: %v", len(got), off, o.Key, err)
	}
}

// The original and two attached topics read one object through one cache.
func TestCacheServesEachShiftItsOwnBytes(t *testing.T) {
	for seed := range uint64(12) {
		r := rand.New(rand.NewPCG(seed, 2))
		log, index := shifttest.Segment(r, 0, true, shifttest.Sizes(r, 4000>>(seed%4*2), 1000<<(seed%4*2))...)
		withSums, garbage := seed%3 == 2, []byte(nil)
		if seed%3 > 0 {
			index = nil
		}
		if withSums {
			garbage = slices.Concat(make([]byte, 100), log[:len(log)/3])
		}
		a := newAttachedObject(t, slices.Concat(log, garbage), index, withSums)
		objects := []chunkcache.Object{a.object(0), a.object(1), a.object(0x4321)}
		for i, served := range [][]byte{log, shifttest.Served(log, 1), shifttest.Served(log, 0x4321)} {
			want := slices.Concat(served, garbage)
			for range 30 {
				a.wantRange(objects[i], want, r.IntN(len(want)), 1+r.IntN(1<<r.IntN(18)))
			}
			a.wantRange(objects[i], want, 0, len(want))
		}
	}
}

// A fetch may begin and end at any byte of a header.
func TestEveryServedRange(t *testing.T) {
	log, _ := shifttest.Segment(rand.New(rand.NewPCG(3, 3)), 0, true, 0, 0, 30, 0, 0, 0)
	a, want := newAttachedObject(t, log, nil, false), shifttest.Served(log, 77)
	o := a.object(77)
	for off := range log {
		for _, n := range []int{1, 20, 61, len(log)} {
			n = min(n, len(log)-off)
			body, err := o.GetFrom(t.Context(), a.store, 0, int64(off), int64(n))
			if err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(body); errors.Join(err, body.Close()) != nil || !bytes.Equal(got, want[off:off+n]) {
				t.Fatalf("%d bytes at %d: %x, %v", n, off, got, err)
			}
		}
	}
}

// The cache divides a batch of more than 64 MiB, so fetches begin far from its header.
func TestServedRangesOfHugeBatch(t *testing.T) {
	log, index := shifttest.Segment(rand.New(rand.NewPCG(4, 4)), 0, false, 100, 100, 70_000_000, 100, 100)
	a, want := newAttachedObject(t, log, index, false), shifttest.Served(log, 5)
	o := a.object(5)
	for _, off := range []int{len(log) - 5000, 35_000_000, 0} {
		a.wantRange(o, want, off, 5000)
	}
}

func TestDamagedAttachedObjectIsNotServed(t *testing.T) {
	log, index := shifttest.Segment(rand.New(rand.NewPCG(5, 5)), 0, false, 5000, 5000, 5000)
	starts, _ := segment.Boundaries(index, int64(len(log)), segment.Kafka)
	for _, withSums := range []bool{false, true} {
		for _, at := range []int64{8, 16, 17, 43, 50, 200} { // length, magic, CRC, producer id, records
			a := newAttachedObject(t, log, map[bool][]byte{false: index}[withSums], withSums)
			a.store.Corrupt("s.log", func(b []byte) []byte { b[starts[1]+at] ^= 0x40; return b })
			if err := a.cache.Chunks.ReadAt(t.Context(), a.object(5), make([]byte, 100), starts[1]); !errors.Is(err, objstore.ErrBadObject) {
				t.Errorf("byte %d, block checksums %t: %v", at, withSums, err)
			}
			if !withSums {
				a.wantRange(a.object(5), shifttest.Served(log, 5), 0, 100)
			}
		}
	}
}

func TestAttachedObjectWithoutItsBlockChecksums(t *testing.T) {
	log, _ := shifttest.Segment(rand.New(rand.NewPCG(6, 6)), 0, false, 90_000, 90_000)
	a := newAttachedObject(t, log, nil, true)
	if err := a.store.Delete(t.Context(), "s.sums"); err != nil {
		t.Fatal(err)
	}
	a.wantRange(a.object(5), shifttest.Served(log, 5), 70_000, 50_000)
}

func TestIndexedAttachedReadIsOneRequest(t *testing.T) {
	log, index := shifttest.Segment(rand.New(rand.NewPCG(7, 7)), 0, false, slices.Repeat([]int{5000}, 40)...)
	a := newAttachedObject(t, log, index, false)
	o := a.object(5)
	o.RandomAccess = true // no further fetch follows
	a.wantRange(o, shifttest.Served(log, 5), 100_000, 100)
	if n := a.store.Count("get"); n != 1 {
		t.Errorf("%d GETs", n)
	}
}
