package coldread

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/alert"
)

// otherThread is the first ID of the threads that a test adds to a fakeKafka.
const otherThread = 1 << 30

// While the store responds, nothing makes a lookup fail: no lack of slots, no thread that waits for its
// pages, no earlier lookup of the same fetch, and no failure of another reader.
func TestLookupDoesNotFail(t *testing.T) {
	for name, c := range map[string]struct {
		thread string
		call   call
		size   int
	}{
		"a fetch":                       {"data-plane-kafk", headerAt(0), page},
		"ListOffsets in a small batch":  {"data-plane-kafk", parseCall(preadLine(900, 0)), page},
		"ListOffsets in a large batch":  {"data-plane-kafk", parseCall(preadLine(1<<20, 0)), 512 << 10},
		"a thread that is hidden":       {"data-plane-kafk", call{kind: hiddenCall}, page},
		"the thread of a delayed fetch": {"executor-Fetch", call{}, page},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := newFakeKafka(t)
				k.ctx = nameThread(t, c.thread)
				k.cache.fetch = after(2 * time.Second)
				k.blocked.Store(4)
				k.set(otherThread, sendfile(segmentFD))
				for i := range uint32(7) {
					k.set(otherThread+1+i, headerAt(0))
				}
				for range 20 {
					k.segment.recordFailure(0, 0, page, errSenderWaits, false)
					if _, err := k.read(c.call, 0, c.size); err != nil {
						t.Fatal(err)
					}
				}
				if k.cache.lookups < 20 {
					t.Errorf("only %d of 20 reads went ahead of other downloads", k.cache.lookups)
				}
			})
		})
	}
}

// A lookup does not wait long for the kernel's read-ahead. The kernel's next request for the header does
// not fail, even if it is for a large folio.
func TestReadAheadOfALookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t)
		k.cache.fetch = after(2 * time.Second)
		if took, err := k.read(headerAt(0), 0, 512<<10); !errors.Is(err, ErrReadAhead) || took != firstBudget {
			t.Errorf("the read-ahead: %v after %v", err, took)
		}
		if _, err := k.read(headerAt(0), 0, 64<<10); err != nil {
			t.Errorf("the folio of the header: %v", err)
		}
	})
}

// The status shows that tierfs cannot inspect the broker's threads.
func TestHiddenThreadsAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t)
		k.opt.Log = alert.Watch(k.opt.Log)
		k.cache.fetch = after(time.Millisecond)
		for _, c := range []call{headerAt(0), {kind: hiddenCall}} {
			_, err := k.read(c, 0, page)
			if alerts := alert.Active(k.opt.Log); err != nil || (len(alerts) == 1) != (c.kind == hiddenCall) {
				t.Errorf("%+v: %v, alerts %v", c, err, alerts)
			}
		}
	})
}

// In an outage, a lookup keeps waiting only with a slot, and while its locked pages block no other thread.
func TestLookupInAnOutage(t *testing.T) {
	const long = 20 * time.Second
	handlers := func(n int, off int64) []call { return slices.Repeat([]call{headerAt(off)}, n) }
	for name, tc := range map[string]struct {
		others  []call
		blocked int64
		want    time.Duration
	}{
		"alone":                           {nil, 3, long},
		"without a slot":                  {nil, 4, silence},
		"a send of another segment":       {[]call{sendfile(segmentFD + 1)}, 0, long},
		"a send of this segment":          {[]call{sendfile(segmentFD)}, 0, silence},
		"a TLS send of this page":         {[]call{{kind: sendCall, fd: segmentFD, size: tlsRead}}, 0, silence},
		"a TLS send of other pages":       {[]call{{kind: sendCall, fd: segmentFD, off: 1 << 20, size: tlsRead}}, 0, long},
		"three more handlers":             {handlers(3, 100), 0, long},
		"four more handlers":              {handlers(4, 100), 0, silence},
		"four handlers at other position": {handlers(4, 1<<20), 0, long},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := newFakeKafka(t)
				k.cache.silent = time.Now()
				k.blocked.Store(tc.blocked)
				for i, c := range tc.others {
					k.set(otherThread+uint32(i), c)
				}
				if took, err := k.read(headerAt(0), 0, page); !errors.Is(err, ErrUnavailable) || took != tc.want {
					t.Errorf("%v after %v, want an error after %v", err, took, tc.want)
				}
				if took, err := k.read(headerAt(0), 0, page); err == nil || took != 0 {
					t.Errorf("the kernel's second request: %v after %v", err, took)
				}
				if !slices.Equal(k.dropped, [][2]int64{{}, {}}) || k.blocked.Load() != tc.blocked {
					t.Errorf("each failure is to restore the read-ahead, drop nothing and free its slot: %v, %d", k.dropped, k.blocked.Load())
				}
			})
		})
	}
}

// Once an outage is known, a lookup without a slot only starts its download. A short read gets no slot,
// because its thread may be a network thread.
func TestLookupFailsAtOnce(t *testing.T) {
	for blocked, c := range map[int64]call{4: headerAt(0), 0: parseCall(preadLine(900, 0))} {
		synctest.Test(t, func(t *testing.T) {
			k := newFakeKafka(t)
			k.cache.silent = time.Now().Add(-silence)
			k.blocked.Store(blocked)
			if took, err := k.read(c, 0, page); !errors.Is(err, ErrUnavailable) || took != minWait || k.cache.lookups != 1 {
				t.Errorf("%+v: %v after %v, with %d downloads", c, err, took, k.cache.lookups)
			}
		})
	}
}

// A lookup of an object that the store refuses needs a slot, even if the store serves other objects.
func TestRefusedLookupNeedsASlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t)
		k.cache.fetch = func(context.Context, chunkcache.Object) error { return objstore.ErrTransient }
		k.blocked.Store(4)
		if took, err := k.read(headerAt(0), 0, page); !errors.Is(err, objstore.ErrTransient) || took != samplePeriod {
			t.Errorf("%v after %v", err, took)
		}
	})
}

// A lookup waits for the records of its send only while its handler can be spared, and succeeds anyway.
func TestLookupWaitsForItsSend(t *testing.T) {
	for name, tc := range map[string]struct {
		arrives time.Duration
		blocked int64
		other   call
		want    [2]time.Duration // for two lookups of one fetch
	}{
		"with a slot":          {time.Second, 3, call{}, [2]time.Duration{time.Second, time.Second}},
		"without a slot":       {time.Second, 4, call{}, [2]time.Duration{0, 0}},
		"beyond its budget":    {time.Hour, 0, call{}, [2]time.Duration{handlerBudget, 0}},
		"while a send is held": {time.Hour, 0, sendfile(segmentFD), [2]time.Duration{samplePeriod, samplePeriod}},
	} {
		synctest.Test(t, func(t *testing.T) {
			k := newFakeKafka(t)
			k.cache.fetch = after(0)
			k.cache.send = 1 << 20
			k.cache.arrives = tc.arrives
			k.blocked.Store(tc.blocked)
			k.set(otherThread, tc.other)
			for i, want := range tc.want {
				if took, err := k.read(headerAt(0), 0, page); err != nil || took.Round(time.Millisecond) != want {
					t.Errorf("%s, lookup %d: %v after %v, want %v", name, i, err, took, want)
				}
			}
		})
	}
}

// A store error ends the wait for a send at once, and the lookup succeeds.
func TestWaitForASendIsNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t)
		k.cache.fetch = after(0)
		k.cache.send = 1 << 20
		k.cache.arrives = time.Second
		k.cache.sendErr = errors.New("connection reset")

		took, err := k.read(headerAt(0), 0, page)
		if err != nil || took != time.Second || len(k.cache.awaited) != 1 {
			t.Errorf("%v after %v; awaited %v", err, took, k.cache.awaited)
		}
	})
}

// A handler that has waited long for a header does not also wait for the send.
func TestSlowLookupDoesNotWaitForItsSend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t)
		k.cache.fetch = after(time.Second)
		k.cache.send = 1 << 20
		_, err := k.read(headerAt(0), 0, page)
		if err != nil || k.cache.lookups != 2 || k.cache.awaited != nil {
			t.Errorf("%v after %d attempts; awaited %v", err, k.cache.lookups, k.cache.awaited)
		}
	})
}

// Handlers that wait for sends take no slot from a lookup that would fail without one.
func TestWaitForASendOnlyBorrowsItsSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t)
		k.cache.silent = time.Now().Add(-silence)
		k.cache.fetch = after(time.Second)
		k.sendWaits.Store(4)
		if _, err := k.read(headerAt(0), 0, page); err != nil {
			t.Errorf("a lookup during four waits for sends: %v", err)
		}
		k.sendWaits.Store(3)
		k.cache.warm = true
		k.cache.throttled = true
		k.cache.arrives = time.Hour
		time.AfterFunc(time.Second-time.Millisecond, func() { k.blocked.Add(1) })
		if took, err := k.read(headerAt(0), 0, page); err != nil || took != time.Second {
			t.Errorf("a wait for a send whose slot is taken after a second: %v after %v", err, took)
		}
	})
}

// After a failed send, the lookup of the retry waits for the bytes that will be sent, although its own
// are cached.
func TestLookupOfARetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t)
		k.cache.warm = true
		if took, err := k.read(headerAt(0), 0, page); err != nil || took != 0 || k.cache.awaited != nil {
			t.Fatalf("on a healthy store: %v after %v, awaited %v", err, took, k.cache.awaited)
		}
		k.cache.warm = false
		k.cache.fetch = func(context.Context, chunkcache.Object) error { return objstore.ErrNotFound }
		if _, err := k.read(sendfile(segmentFD), 110<<20, page); err == nil {
			t.Fatal("a send of a missing object has succeeded")
		}
		clear(k.threads.roles) // the test's only thread is a request handler from now on
		k.cache.warm = true
		k.cache.arrives = time.Second
		for off, end := range map[int64]int64{100 << 20: 120 << 20, 110<<20 - page: 110<<20 + usualSend} {
			took, err := k.read(headerAt(off), off, page)
			if got := k.cache.awaited[len(k.cache.awaited)-1]; err != nil || took != time.Second || got != [2]int64{off, end} {
				t.Errorf("lookup at %d: %v after %v, awaited %v, want up to %d", off, err, took, got, end)
			}
		}
		if took, err := k.read(headerAt(200<<20), 200<<20, page); err != nil || took != 0 {
			t.Errorf("a lookup behind the failure: %v after %v", err, took)
		}
		if took, err := k.read(call{kind: otherCall}, 100<<20, page); err != nil || took != 0 {
			t.Errorf("cached bytes that no lookup waits for: %v after %v", err, took)
		}
		k.cache.sendErr = objstore.ErrNotFound
		if _, err := k.read(headerAt(100<<20), 100<<20, page); !errors.Is(err, objstore.ErrNotFound) {
			t.Errorf("a lookup does not learn that its send needs another copy: %v", err)
		}
		time.Sleep(retryWithin)
		if took, err := k.read(headerAt(100<<20), 100<<20, page); err != nil || took != 0 {
			t.Errorf("long after the failure: %v after %v", err, took)
		}
	})
}

// Under the bandwidth limit, request handlers pace the consumers. That works with any page size.
func TestThrottledLookup(t *testing.T) {
	for _, pageSize := range []int{4 << 10, 64 << 10} {
		synctest.Test(t, func(t *testing.T) {
			k := newFakeKafka(t)
			k.pageSize = pageSize
			k.cache.warm = true
			k.cache.throttled = true
			k.cache.arrives = 100 * time.Millisecond
			if took, err := k.read(headerAt(0), 0, 2*pageSize); err != nil || took != k.cache.arrives {
				t.Errorf("pages of %d bytes: %v after %v", pageSize, err, took)
			}
			k.segment.failedSend.Store(&failure{size: int64(pageSize), at: time.Now()})
			if took, err := k.read(headerAt(0), 0, pageSize); err != nil || took != retryInterval {
				t.Errorf("pages of %d bytes, a retry: %v after %v", pageSize, err, took)
			}
		})
	}
}

// A lookup that a start file serves may hold the log's lock, and does not wait for a send.
func TestLocalLookupDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t)
		k.cache.throttled = true
		k.cache.arrives = time.Second
		k.readLocal = func([]byte, int64) bool { return true }
		if took, err := k.read(headerAt(0), 0, page); err != nil || took != 0 {
			t.Errorf("%v after %v", err, took)
		}
	})
}

// The number of slots follows the number of request handlers, also in a process that has a controller's
// handlers too, and a shortage is reported until there are more of them.
func TestSlotsFollowTheHandlers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t)
		k.opt.MaxBlocked = 0
		k.cache.fetch = after(notableShortage * 2 / 3)
		add := func(first, n uint32, c call) {
			for i := range n {
				k.set(otherThread+first+i, c)
			}
			time.Sleep(threadListTTL)
			if _, err := k.read(headerAt(0), 0, page); err != nil {
				t.Fatal(err)
			}
		}
		check := func(what string, slots int, short bool) {
			t.Helper()
			if isShort := k.HandlerShortage() > 0; k.maxBlocked() != slots || isShort != short {
				t.Errorf("%s: %d slots, shortage %v; want %d, %v", what, k.maxBlocked(), isShort, slots, short)
			}
		}
		check("before any lookup", 4, false)
		for i := range uint32(4) {
			k.set(otherThread+100+i, call{kind: pollCall})
		}
		add(0, 11, call{kind: parkedCall})
		check("two idle pools of 6", 3, false)
		add(0, 5, headerAt(1<<20))
		check("6 handlers that have waited briefly", 3, false)
		add(0, 5, headerAt(2<<20))
		check("6 handlers that have waited again", 3, true)
		add(11, 52, call{kind: parkedCall})
		check("two pools of 32", 16, false)
	})
}
