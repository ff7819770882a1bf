package coldread

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
)

// These tests are for the sends that block their thread: those under TLS before Kafka 4.5.

func (k *fakeKafka) sendTLS(off int64) (time.Duration, error) {
	return k.read(k.network, pread(tlsRead), off, tlsRead)
}

// A network thread waits for its budget once, whatever the settings allow other reads.
func TestSendHasASmallBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t, before45)
		k.opt.Timeout = -1
		if took, err := k.sendTLS(100 << 20); !errors.Is(err, ErrSendDeferred) || took != firstBudget {
			t.Errorf("%v after %v", err, took)
		}
		if took, _ := k.sendTLS(0); took != minWait {
			t.Errorf("the thread's next connection waits for %v", took)
		}
	})
}

// A consumer that is faster than a healthy store keeps its connection. A consumer that a slow store
// feeds in small pieces does not block the thread.
func TestSendsEarnTime(t *testing.T) {
	for delay, wantFailure := range map[time.Duration]bool{500 * time.Microsecond: false, 20 * time.Millisecond: true} {
		synctest.Test(t, func(t *testing.T) {
			k := newFakeKafka(t, before45)
			k.cache.fetch = after(delay)
			began, err := time.Now(), error(nil)
			for i := int64(0); i < 1000 && err == nil; i++ {
				_, err = k.sendTLS(i * tlsRead)
			}
			if (err != nil) != wantFailure || (err != nil && time.Since(began) > firstBudget*11/10) {
				t.Errorf("a read every %v: %v after %v", delay, err, time.Since(began))
			}
		})
	}
}

// A send does not wait for data that cannot arrive soon. Its failure is a fault only in an outage.
func TestSendFailsAtOnce(t *testing.T) {
	for name, throttled := range map[string]bool{"throttled": true, "outage": false} {
		synctest.Test(t, func(t *testing.T) {
			k := newFakeKafka(t, before45)
			k.cache.throttled = throttled
			if !throttled {
				k.beginOutage()
			}
			for range 2 {
				took, err := k.sendTLS(0)
				if !errors.Is(err, errSend) || errors.Is(err, ErrSendDeferred) != throttled || took != minWait {
					t.Errorf("%s: %v after %v", name, err, took)
				}
			}
		})
	}
}

// The retry of a failed send does not fail again because of the store's latency.
func TestRetriedSendWaitsLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t, before45)
		k.cache.fetch = after(200 * time.Millisecond)
		if _, err := k.sendTLS(0); !errors.Is(err, ErrSendDeferred) {
			t.Fatalf("the first attempt: %v", err)
		}
		time.Sleep(50 * time.Millisecond)
		if _, err := k.sendTLS(0); err != nil {
			t.Errorf("the retry: %v", err)
		}
		time.Sleep(time.Second)
		k.cache.fetch = after(time.Hour)
		if took, _ := k.sendTLS(0); took != defaultShortTimeout {
			t.Errorf("a retry whose data does not arrive waits for %v", took)
		}
		time.Sleep(defaultShortTimeout)
		if took, _ := k.sendTLS(0); took != minWait {
			t.Errorf("the next retry waits for %v", took)
		}
	})
}

// The search for another copy of a damaged object has the limits of the read that needs it.
func TestWaitHasTheLimitsOfARead(t *testing.T) {
	for name, tc := range map[string]struct {
		call call
		ok   bool
		took time.Duration
	}{
		"a lookup":         {pread(shortHeader), true, 200 * time.Millisecond},
		"a TLS send":       {pread(tlsRead), false, firstBudget},
		"a plaintext send": {sendfile(1), false, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			k := newFakeKafka(t, before45)
			k.set(k.network, tc.call)
			search := func(ctx context.Context) error { return after(200*time.Millisecond)(ctx, chunkcache.Object{}) }

			began := time.Now()
			err := k.Wait(k.context(k.network, 0, 10), request(k.segment), search)
			if (err == nil) != tc.ok || time.Since(began) != tc.took {
				t.Errorf("%s: %v after %v", name, err, time.Since(began))
			}
		})
	}
}

// A lookup waits for the records of its send only if sends block, and only while its handler can be
// spared. It succeeds anyway.
func TestLookupWaitsForItsSend(t *testing.T) {
	for name, tc := range map[string]struct {
		sendsBlock bool
		arrives    time.Duration
		blocked    int64
		want       [2]time.Duration // for two lookups of one fetch
	}{
		"with a slot":            {true, time.Second, 3, [2]time.Duration{time.Second, time.Second}},
		"without a slot":         {true, time.Second, 4, [2]time.Duration{0, 0}},
		"beyond its budget":      {true, time.Hour, 0, [2]time.Duration{handlerBudget, 0}},
		"while sends get EAGAIN": {false, time.Second, 0, [2]time.Duration{0, 0}},
	} {
		synctest.Test(t, func(t *testing.T) {
			k := newFakeKafka(t, before45)
			k.cache.fetch = after(0)
			k.cache.send = 1 << 20
			k.cache.prefetch = after(tc.arrives)
			k.blocked.Store(tc.blocked)
			k.sendsBlock.Store(tc.sendsBlock)
			for i, want := range tc.want {
				if took, err := k.lookUp(0); err != nil || took.Round(time.Millisecond) != want {
					t.Errorf("%s, lookup %d: %v after %v, want %v", name, i, err, took, want)
				}
			}
		})
	}
}

// newBlockingKafka returns a broker on which a send has already blocked its thread.
func newBlockingKafka(t *testing.T) *fakeKafka {
	k := newFakeKafka(t, before45)
	k.sendsBlock.Store(true)
	return k
}

// A store error ends the wait for a send at once, and the lookup succeeds.
func TestWaitForASendIsNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newBlockingKafka(t)
		k.cache.fetch = after(0)
		k.cache.send = 1 << 20
		k.cache.prefetch = failing(errors.New("connection reset"))

		took, err := k.lookUp(0)
		if err != nil || took != 0 || len(k.cache.awaited) != 1 {
			t.Errorf("%v after %v; awaited %v", err, took, k.cache.awaited)
		}
	})
}

// A handler that has waited long for a header does not also wait for the send.
func TestSlowLookupDoesNotWaitForItsSend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newBlockingKafka(t)
		k.cache.fetch = after(time.Second)
		k.cache.send = 1 << 20
		_, err := k.lookUp(0)
		if err != nil || k.cache.lookups != 2 || k.cache.awaited != nil {
			t.Errorf("%v after %d attempts; awaited %v", err, k.cache.lookups, k.cache.awaited)
		}
	})
}

// Handlers that wait for sends take no slot from a lookup that would fail without one.
func TestWaitForASendOnlyBorrowsItsSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newBlockingKafka(t)
		k.beginOutage()
		k.cache.fetch = after(time.Second)
		k.sendWaits.Store(4)
		if _, err := k.lookUp(0); err != nil {
			t.Errorf("a lookup during four waits for sends: %v", err)
		}

		k.sendWaits.Store(3)
		k.cache.warm = true
		k.cache.throttled = true
		k.cache.prefetch = after(time.Hour)
		time.AfterFunc(time.Second-time.Millisecond, func() { k.blocked.Add(1) })
		if took, err := k.lookUp(0); err != nil || took != time.Second {
			t.Errorf("a wait for a send whose slot is taken after a second: %v after %v", err, took)
		}
	})
}

// After a deferred send, the lookup of the retry waits for the bytes that will be sent, although its own
// are cached.
func TestLookupOfARetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t, before45)
		if _, err := k.sendTLS(110 << 20); !errors.Is(err, ErrSendDeferred) {
			t.Fatal(err)
		}

		k.cache.warm = true
		k.cache.prefetch = after(time.Second)
		for off, end := range map[int64]int64{100 << 20: 120 << 20, 110<<20 - pipe: 110<<20 + usualSend} {
			took, err := k.lookUp(off)
			if got := k.cache.awaited[len(k.cache.awaited)-1]; err != nil || took != time.Second || got != [2]int64{off, end} {
				t.Errorf("lookup at %d: %v after %v, awaited %v, want up to %d", off, err, took, got, end)
			}
		}
		if took, err := k.lookUp(200 << 20); err != nil || took != 0 {
			t.Errorf("a lookup behind the failure: %v after %v", err, took)
		}

		time.Sleep(retryWithin)
		if took, err := k.lookUp(100 << 20); err != nil || took != 0 {
			t.Errorf("long after the failure: %v after %v", err, took)
		}
	})
}

// Under the bandwidth limit, request handlers pace the consumers.
func TestThrottledLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const arrives = 100 * time.Millisecond
		k := newBlockingKafka(t)
		k.cache.warm = true
		k.cache.throttled = true
		k.cache.prefetch = after(arrives)
		if took, err := k.lookUp(0); err != nil || took != arrives {
			t.Errorf("%v after %v", err, took)
		}

		k.segment.failedSend.Store(&failure{span: span{0, tlsRead}, at: time.Now()})
		if took, err := k.lookUp(0); err != nil || took != retryInterval {
			t.Errorf("a retry: %v after %v", err, took)
		}
	})
}

// A lookup that a start file serves may hold the log's lock, and does not wait for a send.
func TestLocalLookupDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newBlockingKafka(t)
		k.cache.throttled = true
		k.readLocal = func([]byte, int64) bool { return true }
		if took, err := k.lookUp(0); err != nil || took != 0 {
			t.Errorf("%v after %v", err, took)
		}
	})
}
