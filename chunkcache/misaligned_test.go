package chunkcache

import (
	"fmt"
	"os"
	"slices"
	"testing"
)

// TestFetchAmongMisalignedExtents caches an object without its index, so that one batch spans
// several extents, and removes each extent in turn. With the index, every GET must cover whole
// batches, because only whole batches can be verified.
func TestFetchAmongMisalignedExtents(t *testing.T) {
	const chunk, size = 16 << 10, 300 << 10
	fetches := map[string]func(f *fixture, o Object, data []byte, off int64){
		"read": func(f *fixture, o Object, data []byte, off int64) { f.read(o, data, off, 100) },
		"prefetch": func(f *fixture, o Object, _ []byte, off int64) {
			f.Foresee(func() []Place { return []Place{{Object: o, Off: off}} })
		},
	}
	for name, fetch := range fetches {
		for k := range size / chunk {
			runInBubble(t, fmt.Sprintf("%s in chunk %d", name, k), func(t *testing.T) {
				f := newFixture(t, func(o *Options) { o.ChunkSize, o.FirstFetch, o.FirstAnswer = chunk, chunk, chunk })
				o, data, index := f.store.indexed("a", size, 60<<10)
				plain := o
				plain.Index = nil
				for off := int64(0); off < o.Size; off += chunk {
					f.read(plain, data, off, 1)
				}
				f.settleDown()
				files := f.files()
				slices.Sort(files)
				f.stop()
				if err := os.Remove(files[k]); err != nil {
					t.Fatal(err)
				}
				f.opts.FirstFetch, f.opts.FirstAnswer = 3*chunk, 3*chunk
				f.start()
				f.settleDown()
				f.store.reset()

				fetch(f, o, data, int64(k*chunk))
				f.settleDown()
				gets := f.store.reset()
				if len(gets) == 0 {
					t.Fatal("the removed extent was not fetched")
				}
				boundaries := append(index, o.Size)
				for _, g := range gets {
					if !slices.Contains(boundaries, g.off) || !slices.Contains(boundaries, g.off+g.n) {
						t.Errorf("the GET of [%d, %d) cuts a batch; the boundaries are %v", g.off, g.off+g.n, boundaries)
					}
				}
			})
		}
	}
}
