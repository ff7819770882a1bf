package chunkcache

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache/internal/chunkfile"
	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
	"github.com/tierfs/tierfs/chunkcache/internal/space"
)

// A read gives the right bytes though the chunk files are damaged, whether they were open
// or not.
func TestDamage(t *testing.T) {
	for _, how := range damages {
		for _, open := range []bool{true, false} {
			runInBubble(t, fmt.Sprintf("%s, open %v", how, open), func(t *testing.T) {
				f := newFixture(t, nil)
				o, data := f.store.object("k", 300<<10, 3000)
				f.read(o, data, 0, o.Size)
				f.waitForBackground()
				if !open {
					f.restart()
				}
				for _, name := range f.files() {
					damage(t, name, how, 0.5)
				}
				f.read(o, data, 0, o.Size)
				f.read(o, data, 0, o.Size)
				f.consistent()
			})
		}
	}
}

// TestMovedFile moves a chunk file to another object's directory, so that only the object in its
// header is wrong.
func TestMovedFile(t *testing.T) { bubble(t, testMovedFile) }

func testMovedFile(t *testing.T) {
	f := newFixture(t, nil)
	a, aData := f.store.object("a", 20<<10, 3000)
	b, bData := f.store.object("b", 20<<10, 3000)
	f.read(a, aData, 0, 10<<10)
	f.waitForBackground()
	from := f.files()[0]
	f.read(b, bData, 0, 10<<10)
	f.waitForBackground()
	f.stop()
	for _, name := range f.files() {
		if name == from {
			continue
		}
		if err := errors.Join(os.Remove(name), os.Rename(from, filepath.Join(filepath.Dir(name), filepath.Base(from)))); err != nil {
			t.Fatal(err)
		}
	}
	f.start()
	f.read(a, aData, 0, 10<<10)
	f.read(b, bData, 0, 10<<10)
	f.consistent()
}

// The startup scan removes partial, overlapping and foreign files from the chunks directory, and
// keeps complete chunks and everything outside that directory.
func TestWalk(t *testing.T) { bubble(t, testWalk) }

func testWalk(t *testing.T) {
	f := newFixture(t, nil)
	o, data := f.store.object("topic-1/00.log", 1<<20, 3000)
	f.read(o, data, 0, o.Size)
	f.waitForBackground()
	object := filepath.Dir(f.files()[0])
	var whole string
	for _, name := range f.files() {
		if whole == "" || strings.Contains(name, "00000000000000000000-") {
			whole = name
		}
	}
	f.stop()

	write := func(name string) {
		if err := os.WriteFile(filepath.Join(f.dir, name), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	in := func(name string) string { return filepath.Join(chunksDir, filepath.Base(object), name) }
	gone := []string{
		in("00000000000000000000_100_0123456789abcdef.part"), in("something"), filepath.Join(chunksDir, "stranger"),
		in("00000000000000000001_100_0123456789abcdef"), // overlaps
	}
	for _, name := range gone {
		write(name)
	}
	empty := filepath.Join(chunksDir, strings.Repeat("0", 32)+"-empty")
	if err := errors.Join(os.Mkdir(filepath.Join(f.dir, empty), 0o700), os.Symlink("x", filepath.Join(f.dir, in("link")))); err != nil {
		t.Fatal(err)
	}
	gone = append(gone, empty, in("link"))
	write("not ours")

	f.start()
	f.consistent()
	for _, name := range gone {
		if _, err := os.Lstat(filepath.Join(f.dir, name)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s is still there: %v", name, err)
		}
	}
	for _, name := range []string{"not ours", tagFile} {
		if _, err := os.Lstat(filepath.Join(f.dir, name)); err != nil {
			t.Error(err)
		}
	}
	if _, err := os.Lstat(whole); err != nil {
		t.Error(err)
	}
	f.store.reset()
	f.read(o, data, 0, o.Size)
	if n := f.store.count(); n > 0 {
		t.Errorf("%d GETs", n)
	}
}

// TestReadBeforeWalk checks that reads find cached data before the startup scan has finished, that
// misses are served from the store and from memory, and that nothing is written until then.
func TestReadBeforeWalk(t *testing.T) { bubble(t, testReadBeforeWalk) }

func testReadBeforeWalk(t *testing.T) {
	f := newFixture(t, nil)
	o, data := f.store.object("a", 100<<10, 3000)
	f.read(o, data, 0, o.Size)
	f.waitForBackground()
	f.stop()
	f.start()
	synctest.Wait() // the startup scan has finished
	f.mu.Lock()     // as if the walk had only begun
	f.walked, f.walkDone, f.scanned = false, make(chan struct{}), map[fetch.Hash]string{}
	f.sched.BackgroundAllowed = false
	f.space = space.NewLedger(f.Cache.opts.spaceLimits(), f.Cache.opts.LowWatermarkPercent, f.opts.ChunkSize)
	f.objects, f.byKey, f.open = map[fetch.Hash]*object{}, map[string]*object{}, openFiles{}
	f.mu.Unlock()
	f.refreshBudget()
	f.store.reset()
	f.read(o, data, 0, o.Size)
	if n := f.store.count(); n > 0 {
		t.Errorf("%d GETs of what is on the disk", n)
	}
	other, otherData := f.store.object("b", 100<<10, 3000)
	f.read(other, otherData, 0, 1000)
	f.read(other, otherData, 0, 1000)
	if n := f.store.count(); n != 1 {
		t.Errorf("%d GETs", n)
	}
	if files := f.files(); len(files) != f.Stats().Chunks {
		t.Errorf("%d files, %+v", len(files), f.Stats())
	}
	f.walk()
	f.consistent()
	if n := len(f.files()); n < 2 {
		t.Errorf("%d files", n)
	}
}

// A start that finds more chunk files than MaxObjects allows deletes the excess.
func TestLeftovers(t *testing.T) { bubble(t, testLeftovers) }

func testLeftovers(t *testing.T) {
	f := newFixture(t, func(o *Options) { o.MaxObjects = 100 })
	f.stop()
	for i := range 3000 {
		dir := filepath.Join(f.dir, chunksDir, chunkfile.DirName(fetch.HashKey(fmt.Sprint(i%300)), fmt.Sprint(i%300)))
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		id := chunkfile.ID{Start: int64(i) * 100, End: int64(i)*100 + 100, Nonce: uint64(i)}
		if err := os.WriteFile(filepath.Join(dir, id.Name()), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	f.start()
	f.waitForBackground()
	if n := f.Stats().Chunks; n > 100 {
		t.Errorf("%d chunks", n)
	}
	f.consistent()
	if n := len(f.files()); n > 100 {
		t.Errorf("%d files", n)
	}
}

// TestUnreadableDisk covers a failing disk that only reads reveal, because the kernel's write-back
// cache hides the failed writes.
func TestUnreadableDisk(t *testing.T) { bubble(t, testUnreadableDisk) }

func testUnreadableDisk(t *testing.T) {
	f := newFixture(t, nil)
	o, data := f.store.object("k", 1<<20, 3000)
	f.read(o, data, 0, 100_000)
	f.waitForBackground()
	unreadable, err := os.Open("/proc/self/mem") // reading unmapped addresses returns EIO
	if err != nil {
		t.Fatal(err)
	}
	defer unreadable.Close()
	for _, e := range f.open.list {
		if err := unix.Dup3(int(unreadable.Fd()), int(field(e.file, "fd").Int()), unix.O_CLOEXEC); err != nil {
			t.Fatal(err)
		}
	}
	f.read(o, data, 0, 100_000)
	f.waitForBackground()
	if st := f.Stats(); !st.Degraded {
		t.Errorf("%+v", st)
	}
	f.retryNow()
	f.read(o, data, 500_000, 100_000)
	f.waitForBackground()
	if st := f.Stats(); st.Degraded {
		t.Errorf("%+v", st)
	}
	f.consistent()
}

// After a disk failure the cache writes no files, and serves small reads from a bounded
// amount of memory instead of one GET each.
func TestDegradedReads(t *testing.T) { bubble(t, testDegradedReads) }

func testDegradedReads(t *testing.T) {
	f := newFixture(t, nil)
	synctest.Wait() // the startup scan has finished
	f.health.failed("test", errors.New("sick"))
	o, data := f.store.object("k", 1<<20, 3000)
	for off := int64(0); off < 96<<10; off += 4096 {
		f.read(o, data, off, 4096)
	}
	// Each first fetch is kept in memory, so that small reads do not cost a GET each. The rest of
	// the chunk is not fetched.
	if n := f.store.count(); n > 3 {
		t.Errorf("%d GETs", n)
	}
	big, bigData := f.store.object("big", 40<<20, 100_000)
	f.read(big, bigData, 0, big.Size)
	f.consistent()
	if f.sched.Memory.Unwritten > f.Cache.opts.Buffers/2 {
		t.Errorf("%d bytes in memory", f.sched.Memory.Unwritten)
	}
	f.Drop("big")
	f.consistent()
	if len(f.files()) > 0 {
		t.Error("written to a disk that fails")
	}
}

// retryNow ends the backoff after a disk failure.
func (c *Cache) retryNow() {
	if retryAt := c.health.retryAt.Load(); retryAt != nil {
		c.health.retryAt.CompareAndSwap(retryAt, &time.Time{})
	}
}
