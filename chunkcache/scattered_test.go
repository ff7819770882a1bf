package chunkcache

import "testing"

// Each read of a random-access reader causes one GET of roughly the requested range. The rest of a
// chunk is fetched only after several reads in it, a read at the start of the object, or a
// sequential read.
func TestScatteredReads(t *testing.T) {
	const chunk, block = 8 << 20, 4096
	for name, c := range map[string]struct {
		scattered []int64
		then      func(end int64) int64 // the next read's position, given the end of the last GET
	}{
		"often in one chunk": {[]int64{7 << 20, 5 << 20, 3 << 20}, func(int64) int64 { return 1 << 20 }},
		"at the start":       {[]int64{7 << 20}, func(int64) int64 { return 0 }},
		"sequential":         {[]int64{3 << 20}, func(end int64) int64 { return end }},
	} {
		runInBubble(t, name, func(t *testing.T) {
			f := newFixture(t, func(o *Options) { o.ChunkSize, o.FirstFetch, o.ReadaheadMax = chunk, 1<<20, 0 })
			o, data := f.store.object("a", chunk, 3000)
			o.RandomAccess = true
			var end, fetched int64
			for _, off := range c.scattered {
				f.read(o, data, off, block)
				f.waitForBackground()
				gets := f.store.reset()
				if len(gets) != 1 || gets[0].n > 3*minSpacing {
					t.Fatalf("a read of %d bytes at %d caused %v", block, off, gets)
				}
				end, fetched = gets[0].off+gets[0].n, fetched+gets[0].n
			}
			f.read(o, data, c.then(end), block)
			f.consistent()
			for _, g := range f.store.reset() {
				fetched += g.n
			}
			if fetched < chunk-minSpacing || fetched > o.Size {
				t.Errorf("%d of %d bytes were fetched", fetched, o.Size)
			}
		})
	}
}
