package chunkcache

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/scan"
	"github.com/tierfs/tierfs/internal/objstore"
)

const lookupLatency = 100 * time.Millisecond

// newKafkaFixture returns a fixture with Kafka's fetch sizes, whose store responds after lookupLatency.
func newKafkaFixture(t *testing.T, bandwidth int64) *fixture {
	f := newFixture(t, func(o *Options) {
		o.FirstFetch, o.FirstAnswer, o.ChunkSize = 2<<20, 1<<20, 4<<20
		o.Bandwidth, o.ReadaheadMax = bandwidth, 0
	})
	f.store.before = func(context.Context, get) error {
		time.Sleep(lookupLatency)
		return nil
	}
	return f
}

// lookup checks that a lookup returns the right bytes after one response of the store.
func (f *fixture) lookup(o Object, data []byte, off int64) (send int64) {
	f.t.Helper()
	got, began := make([]byte, 4096), time.Now()
	send, err := f.Lookup(f.t.Context(), o, got, off)
	if took := time.Since(began); err != nil || took != lookupLatency || !bytes.Equal(got, data[off:off+4096]) {
		f.t.Errorf("lookup of %s at %d: %v after %v", o.Key, off, err, took)
	}
	return send
}

// A lookup and its send are fetched side by side, and no byte is fetched twice.
func TestLookup(t *testing.T) { bubble(t, testLookup) }

func testLookup(t *testing.T) {
	f := newKafkaFixture(t, 0)
	f.waitForBackground()
	o, data := f.store.object("a", 4<<20, 3000)
	send := f.lookup(o, data, 0)
	synctest.Wait()
	if send != 1<<20 || !f.TryReadAt(o, make([]byte, send), 0) {
		t.Errorf("the send of %d bytes has not arrived with the lookup", send)
	}
	time.Sleep(time.Second)
	if g, ok := twice(f.store.reset()); ok || !f.TryReadAt(o, make([]byte, o.Size), 0) {
		t.Errorf("the rest of the chunk is missing, or %v was fetched twice", g)
	}
}

// The bandwidth limit delays no lookup, not even one inside a range for which another reader is queued.
// That reader still gets its bytes, within the limit.
func TestLookupIsNotThrottled(t *testing.T) { bubble(t, testLookupIsNotThrottled) }

func testLookupIsNotThrottled(t *testing.T) {
	const rate = 256 << 10
	f := newKafkaFixture(t, rate)
	first, data := f.store.object("first", 2<<20, 3000)
	f.read(first, data, 1, 1<<20) // leaves the bucket in debt
	queued, data := f.store.object("queued", 2<<20, 3000)
	began := time.Now()
	var reader sync.WaitGroup
	reader.Go(func() { f.read(queued, data, 1, 2<<20-1) })
	synctest.Wait()
	f.lookup(queued, data, 1<<20)
	for i := range 10 {
		o, data := f.store.object(fmt.Sprint(i), 2<<20, 3000)
		f.lookup(o, data, 0)
	}
	if !f.Throttled() || !f.StoreResponds("", time.Millisecond) {
		t.Errorf("throttled: %v, the store responds: %v", f.Throttled(), f.StoreResponds("", time.Millisecond))
	}
	reader.Wait()
	if took := time.Since(began); took < 4*time.Second {
		t.Errorf("the reader got 2 MiB in %v", took)
	}
	f.SetLimits(Limits{Size: f.opts.Size, SizePercent: 100})
	time.Sleep(time.Minute)
	if f.Throttled() {
		t.Error("the cache is throttled without a limit")
	}
}

// With pages of 64 KiB, a header read is larger, and still waits for its send.
func TestHeaderReadOfLargePages(t *testing.T) { bubble(t, testHeaderReadOfLargePages) }

func testHeaderReadOfLargePages(t *testing.T) {
	f := newKafkaFixture(t, 0)
	f.policy.HeaderRead = scan.HeaderPages * 64 << 10
	o, data := f.store.object("a", 4<<20, 3000)
	f.read(o, data, 0, 128<<10)
	if !f.TryReadAt(o, make([]byte, 1<<20), 0) {
		t.Error("the send has not arrived")
	}
	time.Sleep(time.Second)
}

// The verdict on the store follows from all of its requests.
func TestStoreResponds(t *testing.T) {
	const timeout = 500 * time.Millisecond
	hang := func(ctx context.Context, _ get) error {
		<-ctx.Done()
		return ctx.Err()
	}
	fail := func(err error) func(context.Context, get) error {
		return func(context.Context, get) error { return err }
	}
	for name, c := range map[string]struct {
		before  func(context.Context, get) error
		readers int
		after   time.Duration
		want    bool
	}{
		"idle":                     {hang, 0, time.Hour, true},
		"two late requests":        {hang, 2, timeout - time.Millisecond, true},
		"two silent requests":      {hang, 2, timeout, false},
		"one late request":         {hang, 1, timeout, true},
		"one silent request":       {hang, 1, 2 * timeout, false},
		"errors":                   {fail(objstore.ErrTransient), 2, timeout, false},
		"errors of some time ago":  {fail(objstore.ErrTransient), 2, 2 * failureMemory, true},
		"objects that are missing": {fail(objstore.ErrNotFound), 2, timeout, true},
	} {
		bubble(t, func(t *testing.T) {
			f := newFixture(t, nil)
			f.store.before = c.before
			expired, cancel := context.WithTimeout(t.Context(), c.after)
			defer cancel()
			var readers sync.WaitGroup
			for i := range c.readers {
				o, _ := f.store.object(fmt.Sprint(i), 1<<20, 3000)
				readers.Go(func() { _ = f.ReadAt(expired, o, make([]byte, 10), 0) })
			}
			time.Sleep(c.after)
			readers.Wait()
			if got := f.StoreResponds("", timeout); got != c.want {
				t.Errorf("%s: %v", name, got)
			}
			f.store.mu.Lock()
			f.store.before = nil
			f.store.mu.Unlock()
			o, data := f.store.object("served", 1<<20, 3000)
			f.read(o, data, 1, 10)
			if !f.StoreResponds("", timeout) {
				t.Errorf("%s: the store has served another request, and does not respond", name)
			}
		})
	}
}

// Requests for one object that hang say nothing about the others, until one of those has been silent too.
func TestOneObjectHangs(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const timeout = 500 * time.Millisecond
		f := newFixture(t, nil)
		f.store.before = func(ctx context.Context, _ get) error {
			<-ctx.Done()
			return ctx.Err()
		}
		request := func(o Object, off int64) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			_ = f.ReadAt(ctx, o, make([]byte, 10), off)
		}

		hanging, _ := f.store.object("hanging", 4<<20, 3000)
		other, _ := f.store.object("other", 1<<20, 3000)
		request(hanging, 0)
		request(hanging, 3<<20)
		time.Sleep(time.Minute)
		request(other, 0)
		if f.StoreResponds(hanging.Key, timeout) || !f.StoreResponds(other.Key, timeout) {
			t.Error("only the first object is to count as unavailable")
		}

		time.Sleep(timeout)
		if f.StoreResponds(other.Key, timeout) || f.StoreResponds("third", timeout) {
			t.Error("the store responds although two objects hang")
		}
	})
}

// Bytes whose fetch has not finished are missing, and so are those before a cached end.
func TestLastMissing(t *testing.T) { bubble(t, testLastMissing) }

func testLastMissing(t *testing.T) {
	f := newKafkaFixture(t, 0)
	f.waitForBackground()
	o, data := f.store.object("a", 12<<20, 3000)
	var reader sync.WaitGroup
	reader.Go(func() { f.read(o, data, o.Size-1, 1) })
	synctest.Wait()
	if got := f.LastMissing(o); got != o.Size-1 {
		t.Errorf("during the first fetch: %d", got)
	}

	reader.Wait()
	time.Sleep(time.Second)
	last := f.LastMissing(o)
	if f.TryReadAt(o, make([]byte, 1), last) || !f.TryReadAt(o, make([]byte, o.Size-last-1), last+1) || last == o.Size-1 {
		t.Errorf("with the last chunk: %d", last)
	}

	f.read(o, data, 0, o.Size)
	if got := f.LastMissing(o); got != -1 {
		t.Errorf("with all chunks: %d", got)
	}
}
