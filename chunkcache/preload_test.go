package chunkcache

import (
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"
)

// watchReads returns a function that reports whether a file has been read since this call.
func watchReads(t *testing.T, path string) (wasRead func() bool) {
	t.Helper()
	events, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(events) })
	if _, err := unix.InotifyAddWatch(events, path, unix.IN_ACCESS); err != nil {
		t.Fatal(err)
	}
	return func() bool {
		synctest.Wait()
		n, _ := unix.Read(events, make([]byte, 4096))
		return n > 0
	}
}

// The file after a sequential reader's current file is preloaded before the reader reaches it.
func TestPreload(t *testing.T) { bubble(t, testPreload) }

func testPreload(t *testing.T) {
	f := newFixture(t, nil)
	o, data := f.store.object("a", 1<<20, 3000)
	f.read(o, data, 0, o.Size)
	f.consistent()
	f.restart()
	synctest.Wait() // the startup scan has finished
	wasRead := watchReads(t, f.files()[1])
	f.read(o, data, 0, 32<<10)
	f.read(o, data, 32<<10, 32<<10)
	if !wasRead() {
		t.Error("the second file was not read")
	}
}

// The first two files of the next object, and no others, are preloaded before the reader leaves its
// current object.
func TestPreloadNextObject(t *testing.T) { bubble(t, testPreloadNextObject) }

func testPreloadNextObject(t *testing.T) {
	f := newFixture(t, nil)
	next, nextData := f.store.object("b", 1<<20, 3000)
	f.read(next, nextData, 0, next.Size)
	f.consistent()
	f.restart()
	synctest.Wait() // the startup scan has finished
	var wasRead []func() bool
	for _, path := range f.files()[:3] {
		wasRead = append(wasRead, watchReads(t, path))
	}
	o, data := f.store.object("a", 1<<20, 3000)
	o.Next = func() (Object, bool) { return next, true }
	for off := int64(0); off+32<<10 <= o.Size; off += 32 << 10 {
		f.read(o, data, off, 32<<10)
	}
	for i, want := range []bool{true, true, false} {
		if got := wasRead[i](); got != want {
			t.Errorf("file %d of the next object: preloaded = %v, want %v", i, got, want)
		}
	}
}
