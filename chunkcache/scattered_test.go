package chunkcache

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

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

// Large random reads download hardly more than they read, although each chunk gets several, and some
// are adjacent by chance.
func TestLargeRandomReads(t *testing.T) { bubble(t, testLargeRandomReads) }

func testLargeRandomReads(t *testing.T) {
	const blocks, reads = 256, 128
	f := newPacedFixture(t, 80*mib, 1000*mib, func(o *Options) { o.ChunkSize, o.Size = 8*mib, 1<<30 })
	o := Object{Key: "k", Size: blocks * mib, RandomAccess: true}
	p := make([]byte, mib)
	for _, block := range rand.New(rand.NewPCG(1, 2)).Perm(blocks - 1)[:reads] {
		if err := f.ReadAt(t.Context(), o, p, int64(1+block)*mib); err != nil {
			t.Fatal(err)
		}
	}
	if fetched, _ := f.settled(); fetched > reads*11/10 {
		t.Errorf("%d MiB were fetched for %d", fetched, reads)
	}
}

// A long run of large random reads is cached at its second pass, or with KeepScans at its first.
func TestLongRandomRun(t *testing.T) {
	const reads = 100
	for keep, firstPass := range map[bool]int64{false: longScan / mib, true: reads} {
		runInBubble(t, fmt.Sprint("keep=", keep), func(t *testing.T) {
			f := newPacedFixture(t, 80*mib, 1000*mib, func(o *Options) {
				o.ChunkSize, o.Size, o.Buffers, o.KeepScans = 8*mib, 1<<30, 32*mib, keep
			})
			o := Object{Key: "k", Size: 1 << 30, RandomAccess: true}
			p := make([]byte, mib)

			for pass, want := range []int64{firstPass, reads - 2} { // two may still be in memory
				for _, block := range rand.New(rand.NewPCG(1, 2)).Perm(reads) {
					if err := f.ReadAt(t.Context(), o, p, int64(1+4*block)*mib); err != nil {
						t.Fatal(err)
					}
				}
				f.waitForBackground()
				if cached := f.onDisk() / mib; cached < want || cached > want+2 {
					t.Errorf("pass %d: %d MiB are cached, want %d", pass+1, cached, want)
				}
			}
		})
	}
}

// A reader of large blocks that begins within an object gets read-ahead after its third read.
func TestLargeSequentialReads(t *testing.T) { bubble(t, testLargeSequentialReads) }

func testLargeSequentialReads(t *testing.T) {
	f := newPacedFixture(t, 80*mib, 1000*mib, func(o *Options) { o.ChunkSize = 8 * mib })
	f.waitForBackground()
	o := Object{Key: "k", Size: 256 * mib, RandomAccess: true}
	p := make([]byte, mib)
	for block := range int64(8) {
		if err := f.ReadAt(t.Context(), o, p, (100+block)*mib); err != nil {
			t.Fatal(err)
		}
		time.Sleep(200 * time.Millisecond)
	}
	if misses := f.Stats().Misses; misses != 3 {
		t.Errorf("%d reads waited", misses)
	}
}

// Sequential readers of large blocks get whole chunks, also if their object has too many for its streams.
func TestManyReadersOfOneObject(t *testing.T) { bubble(t, testManyReadersOfOneObject) }

func testManyReadersOfOneObject(t *testing.T) {
	const readers, blocks = 2 * maxStreams, 16
	f := newPacedFixture(t, 80*mib, 1000*mib, func(o *Options) { o.ChunkSize, o.Size = 8*mib, 1<<30 })
	f.waitForBackground()
	o := Object{Key: "k", Size: 1 << 30, RandomAccess: true}
	p := make([]byte, mib)
	for block := range int64(blocks) {
		for reader := range int64(readers) {
			if err := f.ReadAt(t.Context(), o, p, (32*(reader+1)+block)*mib); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
	}
	if misses := f.Stats().Misses; misses > readers*blocks/3 {
		t.Errorf("%d of %d reads waited", misses, readers*blocks)
	}
}
