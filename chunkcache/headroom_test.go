//go:build system

package chunkcache

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// leaveFree fills the cache's disk until only so many bytes are free beyond its headroom.
func (f *fixture) leaveFree(bytes int64) (undo func()) {
	f.t.Helper()
	other := filepath.Join(f.dir, "other")
	usage, err := f.disk.Usage()
	if err == nil {
		err = os.WriteFile(other, make([]byte, usage.Free-bytes), 0o600)
	}
	if err != nil {
		f.t.Fatal(err)
	}
	return func() { _ = os.Remove(other) }
}

func (f *fixture) wantHeadroom() {
	f.t.Helper()
	if usage, err := f.disk.Usage(); usage.Free < 0 || err != nil {
		f.t.Errorf("the cache took %d bytes of the headroom; %v", -usage.Free, err)
	}
}

// A prefetched extent that waited in memory is not written if its data fits but its file does not, or
// if it fits only without another write that is in flight.
func TestPrefetchLeavesHeadroom(t *testing.T) {
	for name, inFlight := range map[string]int64{"alone": 0, "during another write": 1 << 20} {
		runInBubble(t, name, func(t *testing.T) {
			f := newFixtureAt(t, tmpfs(t, "16m"), func(o *Options) { o.ChunkSize = 4 << 20 })
			synctest.Wait() // the startup scan has finished
			f.policy.LingerTime = time.Hour
			o, data := f.store.object("a", 7<<20, 3000)
			f.read(o, data, 0, 64<<10)
			f.waitForBackground()
			f.read(o, data, 64<<10, 64<<10)
			synctest.Wait() // only the prefetched extent is unwritten
			waiting := f.lingeringBytes()
			defer f.leaveFree(waiting + inFlight/2)()
			finish := func() error {
				f.read(o, data, 5<<20, o.Size-5<<20)
				f.waitForBackground()
				if inFlight == 0 {
					return nil
				}
				return os.WriteFile(filepath.Join(f.dir, "in-flight"), make([]byte, inFlight), 0o600)
			}
			if err := f.disk.WithSpace(inFlight, finish); err != nil {
				t.Fatal(err)
			}
			f.wantHeadroom()
		})
	}
}

func TestAccessTableLeavesHeadroom(t *testing.T) { bubble(t, testAccessTableLeavesHeadroom) }

func testAccessTableLeavesHeadroom(t *testing.T) {
	f := newFixtureAt(t, tmpfs(t, "8m"), nil)
	synctest.Wait() // the startup scan has finished
	defer f.leaveFree(0)()
	f.mu.Lock()
	err := f.saveAccess()
	f.mu.Unlock()
	if !errors.Is(err, unix.ENOSPC) {
		t.Errorf("saving the table: %v", err)
	}
	f.wantHeadroom()
}
