//go:build ci

package chunkcache

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/scan"
)

// Stores bill each GET, so a change of these numbers must be deliberate.
func TestGETsOfReadPatterns(t *testing.T) {
	o := Object{Key: "k", Size: 256 * mib}
	for name, c := range map[string]struct {
		read      func(pacedFixture)
		gets, kib int64
	}{
		"a scan":             {func(f pacedFixture) { f.readRange(o, 0, o.Size, 0) }, 65, 262_144},
		"small random reads": {func(f pacedFixture) { f.readAtRandom(o, 100, 4096) }, 116, 16_724},
		"large random reads": {func(f pacedFixture) { f.readAtRandom(o, 100, mib) }, 100, 104_448},
		"seeks":              {func(f pacedFixture) { f.seekBackwards(o, 50*mib) }, 18, 20_480},
		"64 partitions":      {func(f pacedFixture) { f.newWideConsumer("t", 64).consume(10, 50*mib) }, 540, 438_750},
		"200 partitions":     {func(f pacedFixture) { f.newWideConsumer("t", 200).consume(5, 50*mib) }, 1904, 626_953},
	} {
		runInBubble(t, name, func(t *testing.T) {
			f := newWideFixture(t, func(o *Options) { o.Size = 512 * mib })
			f.policy.HeaderRead = scan.HeaderPages * 4096 // on any machine
			c.read(f)
			time.Sleep(2 * maxTurnTimeout)

			gets, kib := f.paced.gets.Load(), f.paced.fetched.Load()>>10
			if gets != c.gets || kib != c.kib {
				t.Errorf("%d GETs with %d KiB, want %d with %d", gets, kib, c.gets, c.kib)
			}
		})
	}
}

func (f pacedFixture) readAtRandom(o Object, reads int, size int64) {
	o.RandomAccess = true
	p := make([]byte, size)
	for _, block := range rand.New(rand.NewPCG(1, 2)).Perm(int(o.Size / size))[:reads] {
		if err := f.ReadAt(f.t.Context(), o, p, int64(block)*size); err != nil {
			f.t.Fatal(err)
		}
		time.Sleep(time.Millisecond)
	}
}

// seekBackwards looks up a batch header at each multiple of distance, and reads one fetch from there.
func (f pacedFixture) seekBackwards(o Object, distance int64) {
	for off := o.Size / distance * distance; off > 0; off -= distance {
		if _, err := f.Lookup(f.t.Context(), o, make([]byte, 4096), off); err != nil {
			f.t.Fatal(err)
		}
		f.readRange(o, off, off+mib/2, 0)
		time.Sleep(time.Second)
	}
}
