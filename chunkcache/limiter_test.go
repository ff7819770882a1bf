package chunkcache

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
)

// More data is requested than fits in memory. The responses stay within the limit, and a reader's
// fetch still gets memory.
func TestMemoryLimiter(t *testing.T) { bubble(t, testMemoryLimiter) }

func testMemoryLimiter(t *testing.T) {
	f := newFixture(t, func(o *Options) { o.Size, o.ChunkSize, o.FirstFetch = 200<<20, 8<<20, 1<<20 })
	const fills = 6 // of about 7 MiB each
	requested, begun, release := make(chan get, 100), make(chan struct{}, 100), make(chan struct{})
	var read atomic.Int64
	f.store.before = func(_ context.Context, g get) error {
		if g.off > 0 {
			requested <- g
		}
		return nil
	}
	f.store.gate = func(_ context.Context, g get, pos int64) error {
		if g.off > 0 {
			if pos == 0 {
				read.Add(g.n)
				begun <- struct{}{}
			}
			<-release
		}
		return nil
	}
	o, data := f.store.object("k", 8<<20, 300_000)
	var objects []Object
	for i := range fills {
		o.Key = fmt.Sprint("k", i)
		f.store.mu.Lock()
		f.store.objects[o.Key] = data
		f.store.mu.Unlock()
		objects = append(objects, o)
		f.read(o, data, 0, 1000)
	}
	var bytes int64
	for range fills {
		bytes += (<-requested).n
	}
	if bytes <= f.Cache.opts.Buffers {
		t.Fatalf("only %d bytes were requested", bytes)
	}
	<-begun
	other, otherData := f.store.object("other", 1<<20, 3000)
	f.read(other, otherData, 0, other.Size) // while background fetches use their whole share
	if n := read.Load(); n > f.Cache.opts.Buffers*3/4 {
		t.Errorf("%d bytes are being read", n)
	}
	close(release)
	for _, o := range objects {
		f.read(o, data, 0, o.Size)
	}
	f.waitForBackground()
	f.Cache.mu.Lock()
	if r := &f.Cache.limiter; r.used != 0 || r.background != 0 || r.queues[0].Len()+r.queues[1].Len() != 0 {
		t.Errorf("left: %d and %d bytes, %d and %d waiters", r.used, r.background, r.queues[0].Len(), r.queues[1].Len())
	}
	f.Cache.mu.Unlock()
	f.consistent()
}

// The limiter admits the next load according to the memory in use and the loads that wait.
func TestMemoryLimiterRules(t *testing.T) {
	const mib = 1 << 20
	loadOf := func(n int64, background bool) *load { return &load{end: n, background: background} }
	wait := func(r *memoryLimiter, l *load) *load {
		l.granted = make(chan struct{})
		l.limiterElem = r.queues[l.queue()].PushBack(l)
		return l
	}
	granted := func(l *load) bool { return l.limiterElem == nil }

	r := memoryLimiter{limit: 32 * mib}
	fill := loadOf(8*mib, true)
	r.take(loadOf(20*mib, false))
	r.take(fill)
	if r.fits(loadOf(8*mib, true)) || r.fits(loadOf(8*mib, false)) {
		t.Error("28 MiB are in use, and 8 more fit")
	}
	reader, behind := wait(&r, loadOf(8*mib, false)), wait(&r, loadOf(2*mib, true))
	r.admit()
	if granted(behind) {
		t.Error("a fill overtakes a reader")
	}
	late := loadOf(8*mib, true)
	r.readerWaits(late) // its GET was sent, but it has not requested memory yet
	wait(&r, late)
	if late.queue() != 0 {
		t.Error("a load that a reader waits for queues with the fills")
	}
	r.release(fill)
	if !granted(reader) || granted(late) || granted(behind) {
		t.Errorf("granted: reader %v, urgent %v, fill %v", granted(reader), granted(late), granted(behind))
	}
	r.release(reader)
	if !granted(late) || !granted(behind) {
		t.Errorf("granted: urgent %v, fill %v", granted(late), granted(behind))
	}

	large := loadOf(64*mib, true) // a whole chunk of that size
	if r.fits(large) {
		t.Error("a large fill joins others")
	}
	r.release(late)
	r.release(behind)
	if !r.fits(large) || r.used != 20*mib || r.background != 0 {
		t.Errorf("a large fill never fits; %d and %d bytes in use", r.used, r.background)
	}
}
