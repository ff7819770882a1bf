package chunkcache

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache/internal/chunkfile"
	"github.com/tierfs/tierfs/chunkcache/internal/space"
)

// cached returns which of the objects k0 … have something on the disk.
func (f *fixture) cached(n int) (out []int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range n {
		if o := f.byKey[fmt.Sprint("k", i)]; o != nil && len(o.extents) > 0 {
			out = append(out, i)
		}
	}
	return out
}

// Reads succeed when the cache is smaller than a chunk, or has fewer chunks than readers.
func TestSmallBudget(t *testing.T) {
	runInBubble(t, "smaller than a chunk: memory serves", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.Size = 5000 })
		o, data := f.store.object("k", 1<<20, 3000)
		for off := int64(0); off < o.Size; off += 50_000 {
			f.read(o, data, off, min(50_000, o.Size-off))
		}
		f.consistent()
		if n := f.onDisk(); n > 5000 {
			t.Errorf("%d bytes on disk", n)
		}
	})
	runInBubble(t, "three chunks and four scanners", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.Size, o.ChunkSize, o.Concurrency = 3*(64<<10)+3*8192, 64<<10, 2 })
		var wg sync.WaitGroup
		for i := range 4 {
			o, data := f.store.object(fmt.Sprint("k", i), 1<<20, 3000)
			wg.Go(func() {
				for off := int64(0); off < o.Size; off += 10_000 {
					f.read(o, data, off, min(10_000, o.Size-off))
				}
			})
		}
		wg.Wait()
		f.consistent()
	})
}

// fill reads n objects of 100 KiB, k0 and so on.
func fill(f *fixture, n int) {
	for i := range n {
		o, data := f.store.object(fmt.Sprint("k", i), 100<<10, 3000)
		f.read(o, data, 0, o.Size)
		f.waitForBackground()
	}
}

// A trim removes the least recently used chunks down to the low watermark, in an order
// that survives a restart.
func TestTrim(t *testing.T) {
	runInBubble(t, "the least recently used go first, down to the watermark", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.Size, o.LowWatermarkPercent = 2000<<10, 30 })
		fill(f, 10)
		o, data := f.store.object("k0", 100<<10, 3000)
		f.read(o, data, 5, 5)
		f.trim()
		f.consistent()
		if got := fmt.Sprint(f.cached(10)); got != "[0 6 7 8 9]" {
			t.Errorf("left: %s", got)
		}
		if st := f.Stats(); st.Bytes > 600<<10 || st.Bytes < 450<<10 {
			t.Errorf("%+v", st)
		}
	})
	runInBubble(t, "the order survives a restart", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.Size, o.LowWatermarkPercent = 2000<<10, 30 })
		fill(f, 10)
		for _, i := range []int{3, 1, 4} {
			o, data := f.store.object(fmt.Sprint("k", i), 100<<10, 3000)
			f.read(o, data, 5, 5)
		}
		f.restart()
		f.waitForBackground()
		f.trim()
		f.consistent()
		left, _ := filepath.Glob(filepath.Join(f.dir, chunksDir, "*-k[13489]"))
		if all, _ := filepath.Glob(filepath.Join(f.dir, chunksDir, "*")); len(left) != 5 || len(all) != 5 {
			t.Errorf("left: %v", all)
		}
	})
	runInBubble(t, "a damaged access table costs the order only", func(t *testing.T) {
		f := newFixture(t, nil)
		fill(f, 3)
		f.stop()
		if err := os.WriteFile(filepath.Join(f.dir, accessFile), []byte(chunkfile.AccessMagic+"0123456789"), 0o600); err != nil {
			t.Fatal(err)
		}
		f.start()
		f.consistent()
		if n := f.Stats().Chunks; n != len(f.files()) || n < 3 {
			t.Errorf("%d chunks", n)
		}
	})
}

// A trim spares chunks that are being read, keeps its minimum interval, and takes unused
// read-ahead first.
func TestTrimRules(t *testing.T) {
	runInBubble(t, "never what is being read", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.Size, o.LowWatermarkPercent = 300<<10, 1 })
		fill(f, 2)
		o, _ := f.store.object("k0", 100<<10, 3000)
		g, err := f.pin(t.Context(), o, 0, 10, false)
		if err != nil {
			t.Fatal(err)
		}
		f.trim()
		if got := fmt.Sprint(f.cached(2)); got != "[0]" {
			t.Errorf("left: %s", got)
		}
		f.unpin(&g)
		f.trim()
		f.consistent()
		if got := f.cached(2); len(got) > 0 {
			t.Errorf("left: %v", got)
		}
	})
	runInBubble(t, "keeps its distance unless space is needed", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.Size, o.TrimMinInterval = 1200<<10, time.Hour })
		fill(f, 30) // the first trim takes it to 80 %, a second one must wait
		if st := f.Stats(); st.Bytes < 1000<<10 || st.Bytes > st.Budget {
			t.Errorf("%+v", st)
		}
	})
	runInBubble(t, "what was read ahead in vain goes first", func(t *testing.T) {
		f := newFixture(t, func(o *Options) { o.LowWatermarkPercent = 100 })
		fill(f, 3)
		f.mu.Lock()
		e := f.byKey["k2"].extents[0] // the most recent one
		size := e.Size
		f.space.Remove(&e.Entry)
		f.space.Unlinked(&e.Entry, true)
		f.space.Reserve(&e.Entry, size)
		f.space.MarkAhead(&e.Entry)
		e.Accessed -= int64(2 * space.AheadGrace)
		f.space.Store(&e.Entry)
		f.space.Budget = f.space.Used - 1
		f.mu.Unlock()
		f.trim()
		f.consistent()
		if got := fmt.Sprint(f.cached(3)); got != "[0 1]" {
			t.Errorf("left: %s", got)
		}
	})
}

// Drop removes all files of an object, also those still being written and those from
// before a restart.
func TestDrop(t *testing.T) { bubble(t, testDrop) }

func testDrop(t *testing.T) {
	f := newFixture(t, nil)
	o, data := f.store.object("k", 1<<20, 3000)
	f.Drop("k")
	f.read(o, data, 0, o.Size)
	f.Drop("k") // some of it is still being written
	f.consistent()
	if n := len(f.files()); n > 0 {
		t.Errorf("%d files", n)
	}
	f.store.reset()
	f.read(o, data, 0, o.Size)
	if n := f.store.count(); n == 0 {
		t.Error("no GET")
	}
	f.waitForBackground()
	f.restart()
	f.Drop("k")
	f.consistent()
	if n, _ := filepath.Glob(filepath.Join(f.dir, chunksDir, "*")); len(n) > 0 {
		t.Errorf("left: %v", n)
	}
}

// The number of open descriptors stays bounded when there are more chunks than may be
// open.
func TestOpenFiles(t *testing.T) { bubble(t, testOpenFiles) }

func testOpenFiles(t *testing.T) {
	before, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	f := newFixture(t, func(o *Options) { o.ChunkSize, o.FirstFetch, o.ReadaheadMax, o.MaxObjects = 4096, 4096, 1, 5000 })
	o, data := f.store.object("k", 4<<20, 1000)
	for range 2 {
		for off := int64(0); off < o.Size; off += 4096 {
			f.read(o, data, off, min(4096, o.Size-off))
		}
		f.waitForBackground()
	}
	f.consistent()
	if n := f.Stats().Chunks; n < maxOpen+100 {
		t.Fatalf("only %d files", n)
	}
	after, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	if n := len(after) - len(before); n > maxOpen+10 {
		t.Errorf("%d descriptors more", n)
	}
}

// Where the process may open no more files, the cache closes some of its own, and drops nothing.
func TestNoDescriptorLeft(t *testing.T) { bubble(t, testNoDescriptorLeft) }

func testNoDescriptorLeft(t *testing.T) {
	f := newFixture(t, func(o *Options) { o.ChunkSize, o.FirstFetch, o.ReadaheadMax = 64<<10, 64<<10, 0 })
	o, data := f.store.object("k", 1<<20, 1000)
	f.read(o, data, 0, o.Size)
	f.waitForBackground()
	f.closeIdle()
	f.store.reset()
	f.read(o, data, 0, 1000)

	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	lowest, err := unix.Open("/", unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	unix.Close(lowest)
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: uint64(lowest), Max: limit.Max}); err != nil {
		t.Fatal(err)
	}
	f.read(o, data, 0, o.Size)
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	if n := f.store.count(); n > 0 {
		t.Errorf("%d GETs of what is on the disk", n)
	}
	f.consistent()
}
