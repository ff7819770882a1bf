package coldread

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/objstore"
)

const (
	// The segments of these tests have 1 GiB, of which everything before firstMissing is cached.
	firstMissing = 200 << 20
	batch        = 1 << 20
	// groupAt is the position of a share group, whose walk reaches firstMissing.
	groupAt = firstMissing - 20*batch
)

// holeyCache has an object up to firstMissing, and from tailAt on.
type holeyCache struct {
	*fakeCache
	tailAt int64
}

func (c *holeyCache) TryReadAt(_ chunkcache.Object, b []byte, off int64) bool {
	return off+int64(len(b)) <= firstMissing || off >= c.tailAt
}

func (c *holeyCache) Prefetch(ctx context.Context, o chunkcache.Object, off, n int64) error {
	if off+n <= firstMissing {
		return nil
	}
	return c.fakeCache.Prefetch(ctx, o, off, n)
}

func (c *holeyCache) LastMissing(chunkcache.Object) int64 { return c.tailAt - 1 }

func newHoleyKafka(t *testing.T) *fakeKafka {
	k := newFakeKafka(t, since45)
	k.opt.Cache = &holeyCache{fakeCache: k.cache, tailAt: 900 << 20}
	return k
}

func (k *fakeKafka) endFault() {
	k.cache.silent = time.Time{}
	k.cache.fetch = after(time.Millisecond)
}

func (k *fakeKafka) canLookUp(off int64) bool {
	_, err := k.lookUp(off)
	return err == nil
}

// walk reads the headers of n batches, and returns where it has failed, or -1.
func (k *fakeKafka) walk(off int64, n int) (failedAt int64) {
	for i := range int64(n) {
		if !k.canLookUp(off + i*batch) {
			return off + i*batch
		}
	}
	return -1
}

// fetch makes the lookup and the plaintext send of a consumer, up to end. Each second READ of the send is
// repeated from its middle, as after a full socket.
func (k *fakeKafka) fetch(start, end int64) Reply {
	if !k.canLookUp(start-pipe) || !k.canLookUp(start) {
		k.t.Fatalf("the lookup at %d has failed", start)
	}
	for i, off := 0, start; off < end; i++ {
		size := min(pipe, end-off)
		if reply, _ := k.send(sendfile(start), off, int(size), 0); reply != served {
			return reply
		}
		off += min(size, pipe>>(i%2))
	}
	return served
}

// eachFault runs a test for an outage and for a lost object.
func eachFault(t *testing.T, test func(t *testing.T, k *fakeKafka)) {
	for name, begin := range map[string]func(*fakeKafka){
		"outage":      (*fakeKafka).beginOutage,
		"lost object": func(k *fakeKafka) { k.cache.fetch = failing(objstore.ErrNotFound) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := newHoleyKafka(t)
				begin(k)
				test(t, k)
			})
		})
	}
}

// The retry of a failed send fails in its lookup. The consumer's earlier records stay readable.
func TestFailedSendStopsItsRetry(t *testing.T) {
	eachFault(t, func(t *testing.T, k *fakeKafka) {
		const start = firstMissing - 2*batch
		k.blocked.Store(4) // so that no lookup waits until the barrier has expired
		if first, second := k.fetch(start-batch, start+1000), k.fetch(start, start+3*batch); first != served || second != Fail {
			t.Fatalf("the fetches get the replies %d and %d", first, second)
		}

		for off, want := range map[int64]bool{start - batch: true, start - 1: true, start: false, firstMissing - 1000: false, 950 << 20: true} {
			if k.canLookUp(off) != want {
				t.Errorf("the lookup %d bytes before the hole succeeds: %v", firstMissing-off, !want)
			}
		}
		time.Sleep(retryWithin)
		if !k.canLookUp(start) {
			t.Error("the barrier has not expired")
		}
	})
}

// A stuck TLS send keeps its barrier until the data comes.
func TestStuckSendKeepsItsBarrier(t *testing.T) {
	eachFault(t, func(t *testing.T, k *fakeKafka) {
		const start = firstMissing - tlsRead
		k.blocked.Store(4)
		k.canLookUp(start)
		k.send(pread(tlsRead), start, tlsRead, 0)
		if reply, _ := k.send(pread(tlsRead), firstMissing, tlsRead, retryWithin+time.Second); reply != Again || k.canLookUp(start) {
			t.Errorf("the send gets reply %d, or its retry passes the lookup", reply)
		}

		time.Sleep(time.Second)
		k.endFault()
		if !k.canLookUp(start) || len(k.segment.barriers) != 0 {
			t.Errorf("after the fault, the barriers are %v", k.segment.barriers)
		}
	})
}

// A follower's other partitions wait with its fetch. The send and the retry's lookup share one timeout.
func TestRetryWaitsForTheRestOfTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newHoleyKafka(t)
		began := time.Now()
		k.cache.silent = began
		k.fetch(firstMissing-batch, firstMissing+batch)
		if k.canLookUp(firstMissing-batch) || time.Since(began) != k.timeout() {
			t.Errorf("the retry has ended %v after the outage began", time.Since(began))
		}
	})
}

func TestRetryOfAWalkFailsInItsLookup(t *testing.T) {
	eachFault(t, func(t *testing.T, k *fakeKafka) {
		if at := k.walk(groupAt, 50); at != firstMissing {
			t.Fatalf("the walk has failed at %d", at)
		}

		// Records whose locks have expired move the group backwards.
		for range time.Hour / time.Minute {
			time.Sleep(time.Minute)
			if at := k.walk(groupAt-batch, 50); at != groupAt-batch {
				t.Fatalf("the retry has failed at %d", at)
			}
		}
		if !k.canLookUp(950 << 20) {
			t.Error("a lookup after which everything is cached has failed")
		}

		k.endFault()
		time.Sleep(time.Second)
		if at := k.walk(groupAt, 50); at != -1 {
			t.Errorf("after the fault, the walk has failed at %d", at)
		}
	})
}

// The first walk of a partition can fail before it counts as one.
func TestRetryOfAShortWalk(t *testing.T) {
	eachFault(t, func(t *testing.T, k *fakeKafka) {
		const near = firstMissing - 2*batch
		if first, second := k.walk(near, 50), k.walk(near, 50); first != firstMissing || second != near {
			t.Errorf("the walks have failed at %d and %d", first, second)
		}
		if !k.canLookUp(near - batch) {
			t.Error("a lookup of earlier records has failed")
		}
	})
}

// A lookup by time passes many batches too, and so does a lookup of an offset among tiny ones.
func TestLookupsAreNoWalks(t *testing.T) {
	eachFault(t, func(t *testing.T, k *fakeKafka) {
		for off := int64(0); off < 50*batch; off += batch {
			k.canLookUp(off)
			k.read(k.handler, pread(61), off, 61)
		}
		for off := int64(60 * batch); off < 60*batch+indexInterval; off += 70 {
			k.canLookUp(off)
		}
		if k.canLookUp(firstMissing) {
			t.Fatal("a lookup of missing bytes has succeeded")
		}

		if reply := k.fetch(batch, 2*batch); reply != served {
			t.Errorf("a fetch of cached records gets reply %d", reply)
		}
	})
}

func TestBarrierStopsOnlyLookups(t *testing.T) {
	eachFault(t, func(t *testing.T, k *fakeKafka) {
		k.walk(groupAt, 50)
		r := Request{Segment: k.segment, Object: chunkcache.Object{Size: 1 << 30}, Buf: make([]byte, shortHeader), Off: groupAt}
		if err := k.Read(otherProgram(t), r); err != nil {
			t.Errorf("another program: %v", err)
		}
		if _, err := k.read(k.network, sendfile(1), groupAt, pipe); err != nil {
			t.Errorf("a send: %v", err)
		}
		for _, name := range []string{"kafka-log-clean", "kafka-scheduler"} {
			if _, err := k.read(newThread(t, name), pread(shortHeader), groupAt, shortHeader); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestFailedSendOfAWalkedPartition(t *testing.T) {
	eachFault(t, func(t *testing.T, k *fakeKafka) {
		k.walk(0, walkSteps)
		k.segment = new(Segment) // the partition's next segment
		if reply := k.fetch(firstMissing-batch, firstMissing+batch); reply != Fail {
			t.Fatalf("the send gets reply %d", reply)
		}

		time.Sleep(time.Minute)
		if k.canLookUp(groupAt) {
			t.Error("the retry has passed its lookup")
		}
	})
}

// The first failure of an outage protects the share groups of all partitions, and no other reader.
func TestOutageSuspendsAllWalks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newHoleyKafka(t)
		k.partition = partitionDir(1)
		k.walk(0, walkSteps)

		k.beginOutage()
		k.segment, k.partition = new(Segment), partitionDir(2)
		if k.canLookUp(800<<20) || !k.canLookUp(0) {
			t.Error("in a partition without a walk, exactly the uncached lookups are to fail")
		}

		k.segment, k.partition = new(Segment), partitionDir(1)
		if !k.canLookUp(950 << 20) {
			t.Error("a lookup after which everything is cached has failed")
		}
		if _, err := k.lookUp(0); !errors.Is(err, ErrUnavailable) {
			t.Errorf("a lookup before uncached data: %v", err)
		}

		k.endFault()
		for range 2 { // the first one passes the barrier of the segment, and ends the suspension
			k.cache.awaited = nil
			if !k.canLookUp(0) {
				t.Error("a lookup after the outage has failed")
			}
		}
		if k.cache.awaited != nil {
			t.Errorf("a later lookup has waited for %v", k.cache.awaited)
		}
	})
}

// Once the group has moved on, consumers can read the records before a damaged batch again, also in an outage.
func TestWalkExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newHoleyKafka(t)
		k.cache.fetch = func(context.Context, chunkcache.Object) error { return objstore.ErrBadObject }
		k.walk(groupAt, 50)
		if _, err := k.lookUp(0); !IsFinal(err) {
			t.Fatal(err)
		}

		time.Sleep(walkTTL + time.Second)
		k.cache.fetch = hang
		k.beginOutage()
		if k.canLookUp(800<<20) || !k.canLookUp(0) {
			t.Error("exactly the uncached lookups are to fail")
		}
	})
}

// A consumer of many partitions does not leave a stuck TLS send behind in each.
func TestManyLateSendsAdmitNoMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newHoleyKafka(t)
		k.beginOutage()
		k.blocked.Store(4)
		k.canLookUp(800 << 20)

		for connection := range int64(manyLateSends) {
			k.segment = new(Segment)
			if !k.canLookUp(firstMissing - pipe) {
				t.Fatalf("a lookup has failed beside %d late sends", connection)
			}
			k.attempt(k.network, call{kind: tlsCall, connection: connection}, firstMissing, tlsRead)
		}

		k.segment = new(Segment)
		if k.canLookUp(firstMissing-pipe) || !k.canLookUp(firstMissing-2*batch) {
			t.Error("exactly the lookups whose send is not cached are to fail")
		}
	})
}
