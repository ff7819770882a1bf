package chunkcache

import (
	"bytes"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/space"
)

const scanCache, scanStep = 8 * mib, 32 << 10

// testLog is a sequence of objects with the same content.
type testLog struct {
	f       *fixture
	objects []Object
	data    []byte
}

func newScanFixture(t *testing.T) *fixture {
	return newFixture(t, func(o *Options) { o.Size, o.ChunkSize = scanCache, 64<<10 })
}

// newLog returns a log of objects of about 1 MiB.
func (f *fixture) newLog(name string, objects int) *testLog {
	o, data := f.store.object(name, mib, 3000)
	l := &testLog{f: f, data: data}
	for i := range objects {
		o.Key = fmt.Sprint(name, i)
		o.Next = func() (Object, bool) { return l.objects[(i+1)%objects], i+1 < objects }
		o.Following = func() int64 { return int64((objects - i - 1) * len(data)) }
		f.store.set(func(s *fakeStore) { s.objects[o.Key] = data })
		l.objects = append(l.objects, o)
	}
	return l
}

// scan reads the objects [from, to).
func (l *testLog) scan(from, to int) {
	for _, o := range l.objects[from:to] {
		for off := int64(0); off < o.Size; off += scanStep {
			l.f.read(o, l.data, off, min(scanStep, o.Size-off))
			time.Sleep(time.Millisecond)
		}
	}
}

func (f *fixture) wantNothingFetchedTwice() {
	f.t.Helper()
	f.consistent()
	if g, ok := twice(f.store.reset()); ok {
		f.t.Errorf("%v was fetched twice", g)
	}
}

// A scan of four times the cache writes less than a tenth of its bytes, also if it reads several logs.
func TestLargeScanBypassesTheDisk(t *testing.T) {
	for _, partitions := range []int{1, 2} {
		runInBubble(t, fmt.Sprint(partitions), func(t *testing.T) {
			f := newScanFixture(t)
			var logs []*testLog
			for p := range partitions {
				logs = append(logs, f.newLog(fmt.Sprint(p, "-"), 32/partitions))
			}
			for i := range 32 / partitions {
				for _, l := range logs {
					l.scan(i, i+1)
				}
			}
			f.wantNothingFetchedTwice()
			if written := f.onDisk() + field(f.space, "Thrash", "total").Int(); written > 32*mib/10 {
				t.Errorf("%d KiB were written", written>>10)
			}
		})
	}
}

// Data that is read again comes from the cache, unless only a large scan has consumed it.
func TestScansThatAreCached(t *testing.T) {
	for name, reads := range map[string]func(f *fixture){
		"a log that fits": func(f *fixture) {
			l := f.newLog("k", 5)
			l.scan(0, 5)
			f.waitForBackground()
			l.scan(0, 5)
		},
		"a small part of a large log": func(f *fixture) {
			l := f.newLog("k", 32)
			l.scan(0, 1)
			f.waitForBackground()
			l.scan(0, 1)
		},
		"a small log beside a large scan": func(f *fixture) {
			large, small := f.newLog("large", 32), f.newLog("small", 2)
			large.scan(0, 8)
			small.scan(0, 2)
			large.scan(8, 16)
			f.waitForBackground()
			small.scan(0, 2)
		},
		"the read-ahead of a large scan that pauses": func(f *fixture) {
			l := f.newLog("k", 32)
			l.scan(0, 8)
			time.Sleep(2 * scanTimeout)
			l.scan(8, 10)
		},
		"a failed send of a large scan": func(f *fixture) {
			l := f.newLog("k", 32)
			l.scan(0, 10)
			time.Sleep(time.Second)
			l.scan(8, 12)
		},
		"warming behind a large scan": func(f *fixture) {
			l := f.newLog("k", 32)
			l.scan(0, 10)
			if _, err := f.Warm(f.t.Context(), []PrefetchTarget{{Object: l.objects[9]}}, func(int64) {}); err != nil {
				f.t.Error(err)
			}
			l.scan(10, 20)
			l.scan(9, 10)
		},
	} {
		runInBubble(t, name, func(t *testing.T) {
			f := newScanFixture(t)
			f.waitForBackground()
			reads(f)
			f.wantNothingFetchedTwice()
		})
	}
}

// A large scan is cached while a second reader follows it, also in an earlier object.
func TestSecondReaderOfALargeScan(t *testing.T) {
	for _, distance := range []int64{6 * mib, 24 * mib} {
		runInBubble(t, fmt.Sprint(distance/mib), func(t *testing.T) { testSecondReader(t, distance) })
	}
}

func testSecondReader(t *testing.T, distance int64) {
	const objectSize, length = 16 * mib, 256 * mib
	f := newPacedFixture(t, 10*mib, 1000*mib, func(o *Options) { o.ReadaheadMax = 12 })
	var object func(start int64) Object
	object = func(start int64) Object {
		end := start + objectSize
		return Object{
			Key: fmt.Sprint(start), Size: objectSize,
			Next:      func() (Object, bool) { return object(end), end < length },
			Following: func() int64 { return length - end },
		}
	}
	p := make([]byte, 128<<10)
	for first := int64(0); first < length+distance; first += int64(len(p)) {
		for _, off := range []int64{first, first - distance} {
			if off < 0 || off >= length {
				continue
			}
			if err := f.ReadAt(t.Context(), object(off-off%objectSize), p, off%objectSize); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Millisecond)
	}
	if n := f.paced.fetched.Load(); n != length {
		t.Errorf("%d MiB were fetched, want %d", n/mib, length/mib)
	}
}

// readRange reads [from, to) of an object, but omits the last gap bytes of each chunk.
func (f pacedFixture) readRange(o Object, from, to, gap int64) {
	p := make([]byte, 128<<10)
	for off := from; off < to; off += int64(len(p)) {
		if err := f.ReadAt(f.t.Context(), o, p[:min(int64(len(p)), mib-gap-off%mib)], off); err != nil {
			f.t.Fatal(err)
		}
	}
}

// A large scan keeps data that was only prefetched for a send, and drops chunks whose last page
// the kernel did not request.
func TestWhatCountsAsConsumed(t *testing.T) { bubble(t, testWhatCountsAsConsumed) }

func testWhatCountsAsConsumed(t *testing.T) {
	f := newPacedFixture(t, mib, 1000*mib, nil)
	o := Object{Key: "k", Size: 256 * mib}
	f.readRange(o, 0, 64*mib, 0)
	if err := f.Prefetch(t.Context(), o, 64*mib, 16*mib); err != nil {
		t.Fatal(err)
	}
	f.readRange(o, 64*mib, 70*mib, 0)
	time.Sleep(time.Second)
	f.readRange(o, 70*mib, o.Size, 4096)
	f.consistent()
	if fetched, written := f.paced.fetched.Load(), f.onDisk(); fetched != o.Size || written > 40*mib {
		t.Errorf("%d MiB were fetched and %d MiB written", fetched/mib, written/mib)
	}
}

// The unread windows of readers that have left do not prevent the read-ahead of later readers.
func TestAbandonedReadAhead(t *testing.T) { bubble(t, testAbandonedReadAhead) }

func testAbandonedReadAhead(t *testing.T) {
	f := newPacedFixture(t, mib, 1000*mib, nil)
	for i := range 3 {
		began := time.Now()
		f.readRange(Object{Key: fmt.Sprint(i), Size: 100 * mib}, 0, 16*mib, 0)
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("reader %d needed %v", i, took)
		}
		time.Sleep(2 * space.AheadGrace)
	}
}

// Borrowed bytes stay valid while their object is dropped and its buffers would be used again.
func TestBorrow(t *testing.T) { bubble(t, testBorrow) }

func testBorrow(t *testing.T) {
	f, o, data := lingering(t, time.Hour)
	time.Sleep(time.Millisecond)
	for name, off := range map[string]int64{"on the disk": 0, "beyond the end": o.Size - 1, "negative": -1} {
		if got, _ := f.Borrow(o, off, 4096); got != nil {
			t.Errorf("a range that is %s was lent", name)
		}
	}
	got, release := f.Borrow(o, 5*mib, mib)
	if got == nil {
		t.Fatal("lingering data was not lent")
	}
	f.Drop(o.Key)
	time.Sleep(2 * saveInterval)
	if !bytes.Equal(got, data[5*mib:6*mib]) {
		t.Error("wrong bytes")
	}
	release()
	f.consistent()
}

// A reader that has to wait borrows the buffer of its download too, unless its bytes are in several
// extents.
func TestReadOrBorrow(t *testing.T) { bubble(t, testReadOrBorrow) }

func testReadOrBorrow(t *testing.T) {
	const n = 100 << 10
	f := newFixture(t, func(o *Options) { o.ReadaheadMax = 0 })
	f.waitForBackground()
	o, data := f.store.object("k", 4*mib, 3000)
	p := make([]byte, n)

	got, release, err := f.ReadOrBorrow(t.Context(), o, p, mib)
	if err != nil || got == nil {
		t.Fatalf("a download was not lent: %v", err)
	}
	time.Sleep(2 * saveInterval) // the extent is written, and idle buffers are freed
	if !bytes.Equal(got, data[mib:mib+n]) {
		t.Error("wrong bytes in the loan")
	}
	release()

	got, _, err = f.ReadOrBorrow(t.Context(), o, p, mib+n/2)
	if err != nil || got != nil || !bytes.Equal(p, data[mib+n/2:][:n]) {
		t.Errorf("a read of two extents: lent: %v, %v", got != nil, err)
	}
	f.consistent()
}

// Readers that have one object of a log each do not download the beginnings of each other's objects.
func TestParallelReadersOfOneLog(t *testing.T) { bubble(t, testParallelReadersOfOneLog) }

func testParallelReadersOfOneLog(t *testing.T) {
	const objects, size = 4, 96 * mib
	f := newLongScanFixture(t, false)
	var object func(i int) Object
	object = func(i int) Object {
		return Object{
			Key: fmt.Sprint(i), Size: size,
			Next:      func() (Object, bool) { return object(i + 1), i+1 < objects },
			Following: func() int64 { return int64(objects-i) * size },
		}
	}

	var all sync.WaitGroup
	for i := range objects {
		all.Go(func() { f.readRange(object(i), 0, size, 0) })
	}
	all.Wait()
	if fetched, _ := f.settled(); fetched != objects*size/mib {
		t.Errorf("%d MiB were fetched", fetched)
	}
}
