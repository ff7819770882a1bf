package chunkcache

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/tierfs/tierfs/chunkcache/internal/chunkfile"
	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// tb is what *testing.T, *testing.B and *rapid.T have in common.
type tb interface {
	rapid.TB
	Cleanup(func())
	Context() context.Context
	Output() io.Writer
}

// fixture is a cache on a directory that outlives it.
type fixture struct {
	t     tb
	dir   string
	opts  Options
	store *fakeStore
	*Cache
}

// newFixture returns a fixture on a temporary directory. It must be called in a bubble.
func newFixture(t tb, change func(*Options)) *fixture {
	t.Helper()
	return newFixtureAt(t, tempDir(t), change)
}

// newFixtureAt is newFixture on the given directory.
func newFixtureAt(t tb, dir string, change func(*Options)) *fixture {
	t.Helper()
	if !inBubble() {
		t.Fatal("newFixture needs a synctest bubble: use bubble or runInBubble, or else newRealTimeFixture")
	}
	return buildFixture(t, dir, change)
}

// newRealTimeFixture is newFixture for code that cannot run in a bubble, for the given reason. Such
// code polls only with package wait, and asserts no upper bound on elapsed time.
func newRealTimeFixture(t tb, reason string, change func(*Options)) *fixture {
	t.Helper()
	if inBubble() {
		t.Fatalf("this test cannot run in a synctest bubble: %s", reason)
	}
	return buildFixture(t, tempDir(t), change)
}

func tempDir(t tb) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "chunkcache")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func buildFixture(t tb, dir string, change func(*Options)) *fixture {
	t.Helper()
	s := newFakeStore()
	f := &fixture{t: t, dir: dir, store: s, opts: Options{
		Store: s, ChunkSize: 256 << 10, Size: 64 << 20, SizePercent: 100, FirstFetch: 32 << 10, MaxObjects: 1000, ReadaheadMax: 4, TrimMinInterval: time.Hour,
		Log: slog.New(slog.NewTextHandler(t.Output(), nil)),
	}}
	if change != nil {
		change(&f.opts)
	}
	fd, err := unix.Open(f.dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	f.opts.Dir = fd
	t.Cleanup(func() {
		if f.Cache != nil {
			f.stop()
		}
		unix.Close(fd)
	})
	f.start()
	return f
}

func (f *fixture) start() {
	f.t.Helper()
	c, err := New(f.opts)
	if err != nil {
		f.t.Fatal(err)
	}
	f.Cache = c
}

func (f *fixture) stop() {
	f.t.Helper()
	if err := f.Cache.Close(); err != nil {
		f.t.Error(err)
	}
	if lent := f.buffers.inUse.Load(); lent != 0 {
		f.t.Errorf("%d bytes of buffers were not given back", lent)
	}
	f.Cache = nil
}

func (f *fixture) restart() {
	f.t.Helper()
	f.stop()
	f.start()
}

// read reads and compares. It may be called from any goroutine.
func (f *fixture) read(o Object, data []byte, off, n int64) {
	f.t.Helper()
	if err := f.tryRead(o, data, off, n); err != nil {
		f.t.Errorf("%s [%d, +%d): %v", o.Key, off, n, err)
	}
}

func (f *fixture) tryRead(o Object, data []byte, off, n int64) error {
	f.t.Helper()
	p := make([]byte, n)
	if off%2 == 0 && f.TryReadAt(o, p, off) { // the other half of the reads always use ReadAt
		if !bytes.Equal(p, data[off:off+n]) {
			f.t.Errorf("%s: wrong bytes in [%d, +%d), at once", o.Key, off, n)
		}
		return nil
	}
	if err := f.ReadAt(context.Background(), o, p, off); err != nil {
		return err
	}
	if !bytes.Equal(p, data[off:off+n]) {
		f.t.Errorf("%s: wrong bytes in [%d, +%d)", o.Key, off, n)
	}
	return nil
}

// waitForBackground waits until the background work has finished. In a bubble it advances the clock by a
// millisecond, so that earlier and later accesses have different times; a test whose background
// work waits for a longer timer sleeps first.
func (f *fixture) waitForBackground() {
	f.t.Helper()
	if !inBubble() {
		<-f.walkDone
		if err := wait.Until(context.Background(), func() (bool, error) { return f.idle(), nil }); err != nil {
			f.t.Fatalf("waiting for an idle cache: %v", err)
		}
		f.memory.Wait()
		return
	}
	time.Sleep(time.Millisecond)
	synctest.Wait()
	for range maxTurnTimeout / scanTimeout {
		if !f.hasLingeringLoads() {
			break
		}
		time.Sleep(scanTimeout)
		synctest.Wait()
	}
	if !f.idle() {
		f.t.Fatal("background work is blocked, or waits for a timer")
	}
}

// hasLingeringLoads reports whether data stays in memory until a timer expires.
func (f *fixture) hasLingeringLoads() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.lingering > 0
}

// wantWaiting lets all goroutines block, and then checks how many readers wait for the store.
func (f *fixture) wantWaiting(want int) {
	f.t.Helper()
	synctest.Wait()
	if got := f.Stats().Waiting; got != want {
		f.t.Fatalf("%d readers are waiting, want %d", got, want)
	}
}

// wantGets lets all goroutines block, and then checks how many GETs the store has received.
func (f *fixture) wantGets(want int) {
	f.t.Helper()
	synctest.Wait()
	if got := f.store.count(); got != want {
		f.t.Fatalf("%d GETs, want %d", got, want)
	}
}

// idle reports whether nothing is queued, being fetched or being written.
func (f *fixture) idle() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for k := range fetch.NumClasses {
		if len(f.sched.Queued(k)) > 0 {
			return false
		}
	}
	files := field(f.space, "undeleted").Len()
	for _, o := range f.objects {
		if o.index != nil || o.readingNext {
			return false
		}
		for _, e := range o.extents {
			if e.state < stored {
				return false
			}
			if e.state == stored {
				files++
			}
		}
	}
	// An extent that was dropped during its fetch belongs to no object, and keeps its space until
	// shortly after the fetch.
	return field(f.sched, "running").IsZero() && f.writing == 0 && f.lingering == 0 && f.space.Unlinking == 0 && f.space.Files <= files
}

// files returns the paths of all chunk files.
func (f *fixture) files() []string {
	f.t.Helper()
	names, err := filepath.Glob(filepath.Join(f.dir, chunksDir, "*", "*"))
	if err != nil {
		f.t.Fatal(err)
	}
	return names
}

// onDisk returns the size of the chunk files in bytes, excluding data that others have appended.
func (f *fixture) onDisk() (n int64) {
	f.t.Helper()
	for _, name := range f.files() {
		var id chunkfile.ID
		var length int64
		_, _ = fmt.Sscanf(filepath.Base(name), "%d_%d_%x", &id.Start, &length, &id.Nonce)
		id.End = id.Start + length
		if st, err := os.Stat(name); err == nil && id.Name() == filepath.Base(name) {
			n += min(st.Size(), chunkfile.Size(id.Start, length))
		}
	}
	return n
}

// consistent checks the accounting of an idle cache against its actual state.
func (f *fixture) consistent() {
	f.t.Helper()
	f.waitForBackground()
	f.mu.Lock()
	defer f.mu.Unlock()
	if used := field(f.sched, "Memory", "used").Int(); used != f.sched.Memory.Unwritten {
		f.t.Fatalf("%d bytes of the memory budget are used, and %d are in memory", used, f.sched.Memory.Unwritten)
	}
	var used, memoryBytes, aheadBytes, coldAheadBytes, coldBytes int64
	var files, open int
	for h, o := range f.objects {
		if o.hash != h || o.users != 0 || o.loads != 0 || (o.key != "" && f.byKey[o.key] != o) || len(o.extents) == 0 {
			f.t.Fatalf("object %+v", o)
		}
		end := int64(-1)
		for _, e := range o.extents {
			if e.Start < end || e.Pins != 0 || field(e, "list").IsNil() || (e.load == nil) != (e.state == stored) || field(e, "hasFile").Bool() != (e.state == stored) {
				f.t.Fatalf("extent %+v after %d", e, end)
			}
			end = e.End
			used += e.Size
			if e.state == stored {
				files++
			} else {
				memoryBytes += e.Length()
			}
			if field(e, "ahead").Bool() && e.Cold {
				coldAheadBytes += e.Length()
			} else if field(e, "ahead").Bool() {
				aheadBytes += e.Length()
			}
			if e.Cold && e.state == stored {
				coldBytes += e.Size
			}
			if e.file != nil {
				open++
				if f.open.list[e.slot-1] != e {
					f.t.Fatalf("extent %+v is not open at its slot", e)
				}
			}
		}
	}
	for name, want := range map[string]int64{
		"Used": used, "Files": int64(files), "aheadBytes": aheadBytes, "coldAheadBytes": coldAheadBytes, "coldBytes": coldBytes,
	} {
		if got := field(f.space, name).Int(); got != want {
			f.t.Fatalf("the ledger has %s = %d, and the extents have %d", name, got, want)
		}
	}
	if memoryBytes != f.sched.Memory.Unwritten || open != len(f.open.list) {
		f.t.Fatalf("in memory %d %d, open %d %d", memoryBytes, f.sched.Memory.Unwritten, open, len(f.open.list))
	}
}
