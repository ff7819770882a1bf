package chunkcache

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// A scan continues from one object to the next without waiting, and fetches no byte twice.
func TestReadAheadIntoTheNext(t *testing.T) { bubble(t, testReadAheadIntoTheNext) }

func testReadAheadIntoTheNext(t *testing.T) {
	f := newFixture(t, func(o *Options) { o.ChunkSize = 64 << 10 })
	last, lastData := f.store.object("last", 500<<10, 3000)
	first, firstData := f.store.object("first", 500<<10, 3000)
	first.Next = func() (Object, bool) { return last, true }
	f.scan(first, firstData)
	synctest.Wait()
	if n := f.gets("last"); n != minWindow { // the store is faster than the reader
		t.Fatalf("%d GETs of the next object, want %d", n, minWindow)
	}
	f.read(last, lastData, 0, 1000)
	f.waitForBackground()
	if st := f.Stats(); st.Misses > 2 {
		t.Errorf("%d reads waited", st.Misses)
	}
	misses := f.Stats().Misses
	f.scan(last, lastData)
	if got := f.Stats().Misses; got != misses {
		t.Errorf("%d reads waited in what follows", got-misses)
	}
	all := f.store.reset()
	for _, key := range []string{"first", "last"} {
		of := slices.DeleteFunc(slices.Clone(all), func(g get) bool { return g.key != key })
		if again, is := twice(of); is {
			t.Errorf("%+v was fetched again", again)
		}
	}
	f.consistent()
}

// gets counts the GETs of an object.
func (f *fixture) gets(key string) (n int) {
	f.store.mu.Lock()
	defer f.store.mu.Unlock()
	for _, g := range f.store.gets {
		if g.key == key {
			n++
		}
	}
	return n
}

// There is no next object, or the cache already knows it.
func TestNextObject(t *testing.T) { bubble(t, testNextObject) }

func testNextObject(t *testing.T) {
	f := newFixture(t, func(o *Options) { o.ChunkSize = 64 << 10 })
	alone, aloneData := f.store.object("alone", 200<<10, 3000)
	alone.Next = func() (Object, bool) { return Object{}, false }
	f.scan(alone, aloneData)
	short, shortData := f.store.object("short", 10<<10, 3000)
	last, lastData := f.store.object("last", 300<<10, 3000)
	short.Next = func() (Object, bool) { return last, true }
	f.read(last, lastData, 0, last.Size)
	f.waitForBackground()
	f.store.reset()
	for off := int64(0); off < short.Size; off += 1000 {
		f.read(short, shortData, off, min(1000, short.Size-off))
	}
	f.waitForBackground()
	for _, g := range f.store.reset() {
		if g.key != "short" {
			t.Errorf("fetched %+v", g)
		}
	}
	f.consistent()
}

// The read-ahead leaves no gap in the next object, wherever in a chunk the two objects end.
func TestNextObjectHasNoGap(t *testing.T) {
	const chunk = 64 << 10
	for n := range 16 {
		size, nextSize := 8*chunk+n%8*chunk/8, []int{8 * chunk, chunk + chunk/4}[n/8]
		bubble(t, func(t *testing.T) {
			f := newFixture(t, func(o *Options) { o.ChunkSize = chunk })
			f.store.before = func(context.Context, get) error {
				time.Sleep(time.Millisecond)
				return nil
			}
			last, lastData := f.store.object("last", nextSize, 3000)
			first, firstData := f.store.object("first", size, 3000)
			first.Next = func() (Object, bool) { return last, true }
			slowScan := func(o Object, data []byte) {
				for off := int64(0); off < o.Size; off += chunk / 8 {
					f.read(o, data, off, min(chunk/8, o.Size-off))
					time.Sleep(10 * time.Millisecond)
				}
			}
			slowScan(first, firstData)
			misses := f.Stats().Misses
			slowScan(last, lastData)
			if waits := f.Stats().Misses - misses; waits > 0 {
				t.Errorf("%d reads waited in an object of %d bytes after one of %d", waits, nextSize, size)
			}
			f.consistent()
		})
	}
}
