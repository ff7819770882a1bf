package coldread

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

// otherThread is the first ID of the threads that a test adds to a fakeKafka.
const otherThread = 1 << 30

// While the store responds, nothing makes a lookup fail: no lack of slots, no earlier lookup of the same
// fetch, and no failure of another reader.
func TestLookupDoesNotFail(t *testing.T) {
	for name, c := range map[string]struct {
		thread string
		call   call
		size   int
	}{
		"a fetch":                       {servingName, pread(shortHeader), shortHeader},
		"ListOffsets in a small batch":  {servingName, pread(900), 900},
		"ListOffsets in a large batch":  {servingName, pread(1 << 20), 1 << 20},
		"a thread that is hidden":       {servingName, call{kind: hiddenCall}, shortHeader},
		"the thread of a delayed fetch": {"executor-Fetch", call{}, shortHeader},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := newFakeKafka(t, since45)
				tid := newThread(t, c.thread)
				k.cache.fetch = after(2 * time.Second)
				k.blocked.Store(4)
				for range 20 {
					k.segment.recordFailure(0, span{0, pipe}, errNoSlot, false)
					if _, err := k.read(tid, c.call, 0, c.size); err != nil {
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

// In an outage, a lookup keeps waiting only with a slot.
func TestLookupInAnOutage(t *testing.T) {
	for blocked, want := range map[int64]time.Duration{3: 20 * time.Second, 4: silence} {
		synctest.Test(t, func(t *testing.T) {
			k := newFakeKafka(t, since45)
			k.cache.silent = time.Now()
			k.blocked.Store(blocked)
			if took, err := k.lookUp(0); !errors.Is(err, ErrUnavailable) || took != want {
				t.Errorf("%v after %v, want an error after %v", err, took, want)
			}
			if took, err := k.lookUp(0); err == nil || took != 0 {
				t.Errorf("the repeated read: %v after %v", err, took)
			}
			if k.blocked.Load() != blocked {
				t.Errorf("%d slots are taken, want %d", k.blocked.Load(), blocked)
			}
		})
	}
}

// Once an outage is known, a lookup without a slot only starts its download. A short read gets no slot,
// because its thread may be a network thread.
func TestLookupFailsAtOnce(t *testing.T) {
	for blocked, size := range map[int64]int{4: shortHeader, 0: 900} {
		synctest.Test(t, func(t *testing.T) {
			k := newFakeKafka(t, since45)
			k.beginOutage()
			k.blocked.Store(blocked)
			took, err := k.read(k.handler, pread(size), 0, size)
			if !errors.Is(err, ErrUnavailable) || took != minWait || k.cache.lookups != 1 {
				t.Errorf("%d bytes: %v after %v, with %d downloads", size, err, took, k.cache.lookups)
			}
		})
	}
}

// A lookup of an object that the store refuses needs a slot, even if the store serves other objects.
func TestRefusedLookupNeedsASlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t, since45)
		k.cache.fetch = failing(objstore.ErrTransient)
		k.blocked.Store(4)
		if took, err := k.lookUp(0); !errors.Is(err, objstore.ErrTransient) || took != samplePeriod {
			t.Errorf("%v after %v", err, took)
		}
	})
}

// A fetch of many cold partitions must end before its client gives up, which it does after 30 s.
func TestOnlyOneLookupWaitsForTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t, since45)
		k.beginOutage()
		fetch := func() time.Duration {
			began := time.Now()
			for range 100 {
				k.segment = new(Segment)
				if _, err := k.lookUp(0); !errors.Is(err, ErrUnavailable) {
					t.Fatal(err)
				}
			}
			return time.Since(began)
		}

		if took := fetch(); took < k.timeout() || took > k.timeout()+time.Second {
			t.Errorf("the first fetch takes %v", took)
		}
		for range 20 {
			if took := fetch(); took > time.Second {
				t.Fatalf("a later fetch takes %v", took)
			}
		}

		time.Sleep(retryWithin)
		if took := fetch(); took < k.timeout() {
			t.Errorf("the first fetch of the next outage takes %v", took)
		}
	})
}

// The number of slots follows the number of request handlers, also in a process that has a controller's
// handlers too, and a shortage is reported until there are more of them.
func TestSlotsFollowTheHandlers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t, since45)
		k.opt.MaxBlocked = 0
		k.cache.fetch = after(notableShortage * 2 / 3)
		add := func(first, n uint32, c call) {
			for i := range n {
				k.set(otherThread+first+i, c)
			}
		}
		lookUpBeside := func(waiting int32) {
			time.Sleep(threadListTTL)
			k.threads.waiting.Store(waiting)
			if _, err := k.lookUp(0); err != nil {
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
		add(100, 4, call{kind: pollCall})
		add(0, 11, call{kind: parkedCall})
		lookUpBeside(4)
		check("two pools of 6, and a free handler", 3, false)
		lookUpBeside(5)
		check("6 handlers that have waited briefly", 3, false)
		lookUpBeside(5)
		check("6 handlers that have waited again", 3, true)
		add(11, 52, call{kind: parkedCall})
		lookUpBeside(0)
		check("two pools of 32", 16, false)
	})
}
