package coldread

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

// arrivingCache has all data from a point in time on.
type arrivingCache struct {
	*fakeCache
	at        time.Time
	downloads atomic.Int32
}

func (c *arrivingCache) TryReadAt(chunkcache.Object, []byte, int64) bool {
	return !time.Now().Before(c.at)
}

func (c *arrivingCache) ReadAt(ctx context.Context, o chunkcache.Object, _ []byte, _ int64) error {
	c.downloads.Add(1)
	return after(time.Until(c.at))(ctx, o)
}

// A late send continues as soon as its data is there, whatever fetch.timeout says, and counts as late
// until then.
func TestLateSendGetsItsData(t *testing.T) {
	for name, tc := range map[string]struct {
		version version
		call    call
		size    int
	}{
		"plaintext before 4.5": {before45, sendfile(1), pipe},
		"plaintext":            {since45, sendfile(1), pipe},
		"TLS":                  {since45, pread(tlsRead), tlsRead},
	} {
		synctest.Test(t, func(t *testing.T) {
			const delay = 3*time.Second + time.Millisecond
			k := newFakeKafka(t, tc.version)
			cache := &arrivingCache{fakeCache: k.cache, at: time.Now().Add(delay)}
			k.opt.Cache = cache
			k.opt.Timeout = 2 * time.Second
			time.AfterFunc(delay/2, func() {
				if n := k.LateSends(); n != 1 {
					t.Errorf("%s: %d sends are late", name, n)
				}
			})

			if reply, took := k.send(tc.call, 0, tc.size, 0); reply != served || took != delay {
				t.Errorf("%s: reply %d after %v", name, reply, took)
			}
			if n := cache.downloads.Load(); n > 3 { // the wait begins again at each review
				t.Errorf("%s: %d downloads", name, n)
			}
			time.Sleep(2 * lateTTL)
			k.segment.mu.Lock()
			defer k.segment.mu.Unlock()
			if n := k.LateSends(); n != 0 || len(k.segment.downloads) != 0 {
				t.Errorf("%s: %d sends are still late, with the downloads %v", name, n, k.segment.downloads)
			}
		})
	}
}

// A plaintext send fails once its data cannot come. A TLS send stays late, and does not flood the store.
func TestSendWhoseDataCannotCome(t *testing.T) {
	for name, tc := range map[string]struct {
		fetch       func(context.Context, chunkcache.Object) error
		silentSince time.Duration // 0 if the store delivers other objects
		within      time.Duration
	}{
		"an outage begins": {hang, time.Nanosecond, unavailableAfter + checkPeriod},
		"a known outage":   {hang, time.Minute, 2 * minWait},
		"a lost object":    {failing(objstore.ErrNotFound), 0, passWait},
		"a refused object": {failing(objstore.ErrAuth), 0, 2 * unavailableAfter},
		"the object hangs": {hang, 0, lateLimit + passWait},
	} {
		synctest.Test(t, func(t *testing.T) {
			var requests atomic.Int32
			k := newFakeKafka(t, since45)
			k.cache.fetch = func(ctx context.Context, o chunkcache.Object) error {
				requests.Add(1)
				return tc.fetch(ctx, o)
			}
			if tc.silentSince > 0 {
				k.cache.silent = time.Now().Add(-tc.silentSince)
			}

			if reply, took := k.send(sendfile(1), 0, pipe, 0); reply != Fail || took > tc.within {
				t.Errorf("%s, plaintext: reply %d after %v", name, reply, took)
			}
			if reply, _ := k.send(pread(tlsRead), 1<<20, tlsRead, 5*time.Second); reply != Again || requests.Load() > 30 {
				t.Errorf("%s, TLS: reply %d after %d requests", name, reply, requests.Load())
			}
		})
	}
}

// In each pass of a thread at most one send waits, and a thread whose sends are all stuck does not spin.
// That also applies if the order changes, if the sends need the same bytes, and if a send is tried twice
// in the pass in which it becomes late.
func TestOneWaitInEachPass(t *testing.T) {
	random := seedtest.Rand(t)
	for range 200 {
		p := passes{byThread: map[uint32]*pass{}}
		offsets := make([]int64, 1+random.IntN(20))
		waitsIn := func(mayAdvance bool) (waits int) {
			for _, connection := range random.Perm(len(offsets)) {
				attempts := 1
				if mayAdvance && random.IntN(4) == 0 {
					offsets[connection] += pipe
					attempts = 2
				}
				for range attempts {
					if p.mustWait(Origin{Thread: 1, Off: offsets[connection]}, sendfile(int64(connection)), time.Now()) {
						waits++
					}
				}
			}
			return waits
		}

		for range 20 {
			if waits := waitsIn(true); waits > 1 {
				t.Fatalf("%d of %d sends wait in one pass", waits, len(offsets))
			}
		}
		total := 0
		for range 20 {
			total += waitsIn(false)
		}
		if total < 18 || total > 20 {
			t.Fatalf("%d stuck sends wait %d times in 20 passes", len(offsets), total)
		}
	}
}
