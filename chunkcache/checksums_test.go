package chunkcache

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/objstore"
)

// withBlockChecksums returns an object that only its block checksums can verify. Its Index and Check are wrong.
func withBlockChecksums(f *fixture, key string, size int64) (Object, []byte) {
	o, data := f.store.object(key, int(size), 3000)
	var s segment.BlockChecksumsWriter
	_, _ = s.Write(data)
	hash := xxh3.Hash128(data).Bytes()
	raw := s.Marshal(hash)
	o.Check = func([]byte) (int64, error) { return 0, errors.New("must not be called") }
	o.LoadChecksums = func(context.Context) (BlockChecksums, error) {
		sums, err := segment.ParseBlockChecksums(raw, o.Size, hash)
		if err != nil {
			return BlockChecksums{}, err
		}
		return BlockChecksums{Starts: sums.Starts(), Check: sums.Check, Cost: sums.Cost()}, nil
	}
	return o, data
}

// An object with block checksums can be read anywhere, cached or not, and a wrong byte is never
// served.
func TestBlockChecksums(t *testing.T) { bubble(t, testBlockChecksums) }

func testBlockChecksums(t *testing.T) {
	f := newFixture(t, nil)
	o, data := withBlockChecksums(f, "k", 3<<20+12345)
	size := o.Size
	r := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		off := r.Int64N(size)
		f.read(o, data, off, min(size-off, 1+r.Int64N(200_000)))
	}
	f.consistent()

	o, data = withBlockChecksums(f, "flipped once", size)
	f.store.set(func(s *fakeStore) { s.mangle = flip(1, 1_000_000) })
	f.read(o, data, 999_000, 5000)
	o, data = withBlockChecksums(f, "flipped", size)
	f.store.set(func(s *fakeStore) { s.mangle = flip(-1, 1_000_000) })
	if err := f.tryRead(o, data, 999_000, 5000); !errors.Is(err, objstore.ErrBadObject) {
		t.Fatalf("%v", err)
	}
}

// If the block checksums cannot be loaded, nothing of the object is served or fetched, and the next
// read tries to load them again.
func TestBlockChecksumsFailToLoad(t *testing.T) { bubble(t, testBlockChecksumsFailToLoad) }

func testBlockChecksumsFailToLoad(t *testing.T) {
	f := newFixture(t, nil)
	o, data := withBlockChecksums(f, "k", 1<<20)
	unreachable := errors.New("unreachable")
	whole := o.LoadChecksums
	o.LoadChecksums = func(context.Context) (BlockChecksums, error) { return BlockChecksums{}, unreachable }
	if err := f.tryRead(o, data, 100, 1000); !errors.Is(err, unreachable) {
		t.Fatalf("%v", err)
	}
	o.LoadChecksums = func(context.Context) (BlockChecksums, error) { return BlockChecksums{}, nil }
	if err := f.tryRead(o, data, 100, 1000); err == nil {
		t.Fatal("read without verification")
	}
	if gets := f.store.reset(); len(gets) > 0 {
		t.Fatalf("%v", gets)
	}
	o.LoadChecksums = whole
	f.read(o, data, 100, 1000)
}
