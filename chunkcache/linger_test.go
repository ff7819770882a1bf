package chunkcache

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/scan"
)

// lingering returns a cache in which the second chunk of an object was read ahead, and lingers for
// the given time.
func lingering(t *testing.T, wait time.Duration) (f *fixture, o Object, data []byte) {
	t.Helper()
	f = newFixture(t, func(o *Options) { o.ChunkSize = 4 << 20 })
	synctest.Wait() // the startup scan has finished
	f.policy.LingerTime = wait
	o, data = f.store.object("a", 7<<20, 3000)
	f.read(o, data, 0, 64<<10)
	f.waitForBackground()
	f.read(o, data, 64<<10, 64<<10)
	return f, o, data
}

// lingeringBytes returns how many bytes wait in memory for their reader. It fails the test if none do.
func (f *fixture) lingeringBytes() int64 {
	f.t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.lingering == 0 {
		f.t.Fatal("no extent is lingering")
	}
	return f.lingering
}

// wantOnDisk fails the test unless the whole object is cached after a restart.
func (f *fixture) wantOnDisk(o Object, data []byte) {
	f.t.Helper()
	f.consistent()
	f.restart()
	f.read(o, data, 0, o.Size)
	if g, ok := twice(f.store.reset()); ok {
		f.t.Errorf("%v was fetched twice", g)
	}
}

// Read-ahead is written once its reader has consumed it from memory, and the file is correct.
func TestLingerUntilRead(t *testing.T) { bubble(t, testLingerUntilRead) }

func testLingerUntilRead(t *testing.T) {
	f, o, data := lingering(t, time.Hour)
	synctest.Wait()
	f.lingeringBytes()
	f.read(o, data, 5<<20, 1<<20)
	if n := f.onDisk(); n > 5<<20 {
		t.Errorf("%d bytes were written before the reader came to their end", n)
	}
	f.read(o, data, 6<<20, o.Size-6<<20)
	f.wantOnDisk(o, data)
}

// Read-ahead is written even if its reader never arrives.
func TestLingerWithoutReader(t *testing.T) { bubble(t, testLingerWithoutReader) }

func testLingerWithoutReader(t *testing.T) {
	f, o, data := lingering(t, time.Millisecond)
	f.wantOnDisk(o, data)
}

// After a target that is not exact, only about 1 MiB of a Kafka send is left to fetch. That
// data lingers too, or the send window would not wait for the broker.
func TestShortSendLingers(t *testing.T) { bubble(t, testShortSendLingers) }

func testShortSendLingers(t *testing.T) {
	f := newFixture(t, func(o *Options) { o.ChunkSize, o.FirstFetch, o.FirstAnswer = 4<<20, 2<<20, 1<<20 })
	f.policy.LingerTime = scan.LingerTime
	o, data := f.store.object("a", 4<<20, 3000)
	f.PrefetchHeaders(func() []PrefetchTarget { return []PrefetchTarget{{Object: o}} })
	f.wantGets(1)
	f.waitForBackground()
	f.read(o, data, 0, 4096)
	synctest.Wait()
	f.lingeringBytes()
}

// Read-ahead stays in memory for as long as its reader approaches it.
func TestLingerWhileReaderContinues(t *testing.T) { bubble(t, testLingerWhileReaderContinues) }

func testLingerWhileReaderContinues(t *testing.T) {
	f, o, data := lingering(t, scan.LingerTime)
	for off := int64(128 << 10); off < 1<<20; off += 64 << 10 {
		time.Sleep(scan.LingerTime / 2)
		f.read(o, data, off, 64<<10)
	}
	f.lingeringBytes()
}
