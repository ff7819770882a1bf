package chunkcache

import (
	"context"
	"fmt"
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

// smallObjectsLatency is the store's latency for the data and for the index of an object.
const smallObjectsLatency = 100 * time.Millisecond

// newSmallObjects returns a log of count objects in a cache with the daemon's limits, at a scale of 1 to
// 8. Each object needs one request for its index before its data can be requested.
func newSmallObjects(t *testing.T, firstFetch int64, count, size int) *testLog {
	f := newFixture(t, func(o *Options) {
		o.ChunkSize, o.FirstFetch, o.Concurrency, o.ReadaheadMax = mib, firstFetch, 96, 32
	})
	f.store.before = func(context.Context, get) error {
		time.Sleep(smallObjectsLatency)
		return nil
	}

	o, data := f.store.object("log", size, 3000)
	index := o.Index
	o.Index = func(ctx context.Context) ([]int64, error) {
		time.Sleep(smallObjectsLatency)
		return index(ctx)
	}

	l := &testLog{f: f, data: data}
	for i := range count {
		o.Key = fmt.Sprint("log", i)
		o.Next = func() (Object, bool) { return l.objects[(i+1)%count], i+1 < count }
		f.store.set(func(s *fakeStore) { s.objects[o.Key] = data })
		l.objects = append(l.objects, o)
	}
	return l
}

// readInSteps reads whole objects, and returns how many times the store's latency has passed.
func (l *testLog) readInSteps(step int64, objects ...Object) int {
	began := time.Now()
	for _, o := range objects {
		for off := int64(0); off < o.Size; off += step {
			l.f.read(o, l.data, off, min(step, o.Size-off))
			synctest.Wait()
		}
	}
	return int(time.Since(began) / smallObjectsLatency)
}

// fetchedObjects returns how many objects have had a GET, once the read-ahead has ended.
func (l *testLog) fetchedObjects() (n int) {
	time.Sleep(10 * smallObjectsLatency)
	for _, o := range l.objects {
		n += min(1, l.f.gets(o.Key))
	}
	return n
}

// A reader of 80 small objects waits for the store about as often as a reader of one large object.
func TestSmallObjectsAreReadAhead(t *testing.T) {
	const count, size = 80, 32 << 10
	for name, c := range map[string]struct{ firstFetch, step int64 }{
		"one read for each object": {8 << 10, 2 * size},
		"several reads":            {8 << 10, size / 4},
		"a broker's first fetch":   {128 << 10, size / 4},
	} {
		runInBubble(t, name, func(t *testing.T) {
			large := newSmallObjects(t, c.firstFetch, 1, count*size)
			small := newSmallObjects(t, c.firstFetch, count, size)

			inOne := large.readInSteps(c.step, large.objects...)
			inMany := small.readInSteps(c.step, small.objects...)
			t.Logf("%d waits in one object, %d in %d", inOne, inMany, count)
			// The first two objects are not read ahead, and each needs two or three requests.
			if inMany > inOne+6 {
				t.Errorf("%d waits in %d objects, and %d in one", inMany, count, inOne)
			}
			small.f.waitForBackground()
			small.f.wantNothingFetchedTwice()
		})
	}
}

// Nothing is read ahead for a reader that has not continued from one small object into the next.
func TestSmallObjectsOutOfOrder(t *testing.T) {
	const size = 32 << 10
	for _, step := range []int64{2 * size, size / 4} {
		runInBubble(t, fmt.Sprint(step), func(t *testing.T) {
			l := newSmallObjects(t, 8<<10, 80, size)

			l.readInSteps(step, l.objects[40], l.objects[10], l.objects[60], l.objects[9])
			if n := l.fetchedObjects(); n != 4 {
				t.Errorf("%d objects were fetched for a reader of 4", n)
			}

			for _, o := range l.objects[20:24] { // in order, but only a part of each
				l.f.read(o, l.data, 0, 4096)
				l.f.read(o, l.data, size/2, 4096)
			}
			if n := l.fetchedObjects(); n != 8 {
				t.Errorf("%d objects were fetched for a reader of 8", n)
			}
		})
	}
}

// The read-ahead has at most as many objects as the cache may have requests.
func TestTinyObjectsAreLimited(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const read = 30
		l := newSmallObjects(t, 8<<10, 300, 4<<10)

		l.readInSteps(8<<10, l.objects[:read]...)
		if n, want := l.fetchedObjects(), read+l.f.opts.Concurrency; n != want {
			t.Errorf("%d objects were fetched, want %d", n, want)
		}
	})
}
