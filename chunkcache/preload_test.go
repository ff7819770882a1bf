package chunkcache

import (
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"
)

// The file after a sequential reader's current file is preloaded before the reader reaches it.
func TestPreload(t *testing.T) { bubble(t, testPreload) }

func testPreload(t *testing.T) {
	f := newFixture(t, nil)
	o, data := f.store.object("a", 1<<20, 3000)
	f.read(o, data, 0, o.Size)
	f.consistent()
	f.restart()
	synctest.Wait() // the startup scan has finished
	events, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(events)
	if _, err := unix.InotifyAddWatch(events, f.files()[1], unix.IN_ACCESS); err != nil {
		t.Fatal(err)
	}
	f.read(o, data, 0, 32<<10)
	f.read(o, data, 32<<10, 32<<10)
	synctest.Wait()
	if n, _ := unix.Read(events, make([]byte, 4096)); n <= 0 {
		t.Error("the second file was not read")
	}
}
