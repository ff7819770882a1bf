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

func (c *holeyCache) LastMissing(chunkcache.Object) int64 { return c.tailAt - 1 }

func newHoleyKafka(t *testing.T) *fakeKafka {
	k := newFakeKafka(t)
	k.opt.Cache = &holeyCache{fakeCache: k.cache, tailAt: 900 << 20}
	return k
}

func (k *fakeKafka) beginOutage() { k.cache.silent = time.Now().Add(-time.Minute) }

func (k *fakeKafka) endFault() {
	k.cache.silent = time.Time{}
	k.cache.fetch = after(time.Millisecond)
}

func (k *fakeKafka) lookUp(off int64) error {
	_, err := k.read(headerAt(off), off, page)
	return err
}

// walk reads the headers of n batches that are not in the page cache, and returns where it has failed, or -1.
func (k *fakeKafka) walk(off int64, n int) (failedAt int64) {
	for i := range int64(n) {
		if k.lookUp(off+i*batch) != nil {
			return off + i*batch
		}
	}
	return -1
}

func (k *fakeKafka) hasDropped(off int64) bool {
	return slices.ContainsFunc(k.dropped, func(r [2]int64) bool { return r[0] <= off && off < r[1] })
}

// eachFault runs a test for an outage and for a lost object.
func eachFault(t *testing.T, test func(t *testing.T, k *fakeKafka)) {
	for name, begin := range map[string]func(*fakeKafka){
		"outage": (*fakeKafka).beginOutage,
		"lost object": func(k *fakeKafka) {
			k.cache.fetch = func(context.Context, chunkcache.Object) error { return objstore.ErrNotFound }
		},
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

func TestRetryOfAWalkFailsInItsLookup(t *testing.T) {
	eachFault(t, func(t *testing.T, k *fakeKafka) {
		if at := k.walk(groupAt, 50); at != firstMissing || !k.hasDropped(0) || !k.hasDropped(groupAt) {
			t.Fatalf("the walk has failed at %d, and dropped %v", at, k.dropped)
		}

		// Records whose locks have expired move the group backwards.
		for range time.Hour / time.Minute {
			time.Sleep(time.Minute)
			if at := k.walk(groupAt-batch, 50); at != groupAt-batch {
				t.Fatalf("the retry has failed at %d", at)
			}
		}
		if err := k.lookUp(950 << 20); err != nil {
			t.Errorf("a lookup after which everything is cached: %v", err)
		}

		k.endFault()
		time.Sleep(time.Second)
		if at := k.walk(groupAt, 50); at != -1 {
			t.Errorf("after the fault, the walk has failed at %d", at)
		}
	})
}

// A walk through the page cache reaches tierfs with a single READ. So does any walk after a takeover.
func TestFailedHeaderRevealsTheNextWalk(t *testing.T) {
	eachFault(t, func(t *testing.T, k *fakeKafka) {
		if err := k.lookUp(firstMissing); err == nil || !k.hasDropped(firstMissing-55<<20) {
			t.Fatalf("%v, and dropped %v", err, k.dropped)
		}

		const near = firstMissing - 2*batch // too near for the run to count as a walk
		if first, second := k.walk(near, 50), k.walk(near, 50); first != firstMissing || second != near {
			t.Errorf("the retries have failed at %d and %d", first, second)
		}
	})
}

func TestFailedLookupSparesOtherConsumers(t *testing.T) {
	eachFault(t, func(t *testing.T, k *fakeKafka) {
		if at := k.walk(firstMissing-batch, 2); at != firstMissing {
			t.Fatalf("the lookup has failed at %d", at)
		}
		if _, err := k.read(sendfile(segmentFD), firstMissing, page); err == nil {
			t.Fatal("the send has succeeded")
		}

		if _, err := k.read(sendfile(segmentFD), firstMissing-3*batch, batch); err != nil {
			t.Errorf("a send of cached records: %v", err)
		}
		if err := k.lookUp(firstMissing - 2*batch); err != nil {
			t.Errorf("a lookup of cached records: %v", err)
		}
	})
}

func TestBarrierStopsOnlyFetches(t *testing.T) {
	eachFault(t, func(t *testing.T, k *fakeKafka) {
		k.walk(groupAt, 50)
		read := func(ctx context.Context) error {
			return k.Read(ctx, Request{Segment: &k.segment, Object: chunkcache.Object{Size: 1 << 30}, Buf: make([]byte, page), Off: groupAt})
		}

		if err := read(otherProgram(t)); err != nil {
			t.Errorf("another program: %v", err)
		}
		if _, err := k.read(call{kind: otherCall, fd: segmentFD}, groupAt, page); err != nil {
			t.Errorf("an append: %v", err)
		}
		k.set(Caller(k.ctx), headerAt(groupAt))
		if err := read(nameThread(t, "kafka-log-clean")); err != nil {
			t.Errorf("the log cleaner: %v", err)
		}
	})
}

func TestFailedSendOfAWalkedPartition(t *testing.T) {
	eachFault(t, func(t *testing.T, k *fakeKafka) {
		k.walk(0, walkReads)
		k.segment = Segment{} // the partition's next segment
		if _, err := k.read(parseCall(preadLine(tlsRead, firstMissing)), firstMissing, page); err == nil {
			t.Fatal("the send has succeeded")
		}

		time.Sleep(time.Minute)
		if err := k.lookUp(groupAt); err == nil {
			t.Error("the retry has passed its lookup")
		}
	})
}

// The first failure of an outage protects the share groups of all partitions, and no other reader.
func TestOutageSuspendsAllWalks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newHoleyKafka(t)
		k.partition = partitionDir(1)
		k.walk(0, walkReads)

		k.beginOutage()
		k.segment, k.partition = Segment{}, partitionDir(2)
		if err := k.lookUp(800 << 20); err == nil || !k.hasDropped(0) {
			t.Fatalf("%v, and dropped %v", err, k.dropped)
		}
		if err := k.lookUp(0); err != nil {
			t.Errorf("a cached lookup in a partition without a walk: %v", err)
		}

		k.segment, k.partition = Segment{}, partitionDir(1)
		if err := k.lookUp(950 << 20); err != nil {
			t.Errorf("a lookup after which everything is cached: %v", err)
		}
		if err := k.lookUp(0); !errors.Is(err, ErrUnavailable) {
			t.Errorf("a lookup before uncached data: %v", err)
		}

		k.endFault()
		if err := k.lookUp(0); err != nil {
			t.Errorf("after the outage: %v", err)
		}
		before := k.cache.lookups
		if err := k.lookUp(0); err != nil || k.cache.lookups != before {
			t.Errorf("a later lookup: %v, with %d downloads", err, k.cache.lookups-before)
		}
	})
}

// Once the group has moved on, consumers can read the records before a damaged batch again.
func TestUnusedBarrierExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newHoleyKafka(t)
		k.cache.fetch = func(context.Context, chunkcache.Object) error { return objstore.ErrBadObject }
		k.walk(groupAt, 50)
		if err := k.lookUp(0); !IsFinal(err) {
			t.Fatal(err)
		}

		time.Sleep(barrierTTL + time.Second)
		if err := k.lookUp(0); err != nil {
			t.Error(err)
		}
	})
}

// A fetch of many cold partitions must end before its client gives up, which it does after 30 s.
func TestOnlyOneLookupWaitsForTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t)
		k.beginOutage()
		fetch := func() time.Duration {
			began := time.Now()
			for range 100 {
				k.segment = Segment{}
				if err := k.lookUp(0); !errors.Is(err, ErrUnavailable) {
					t.Fatal(err)
				}
			}
			return time.Since(began)
		}

		if took := fetch(); took < k.timeout() || took > k.timeout()+time.Second {
			t.Errorf("the first fetch takes %v", took)
		}
		for range 100 {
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
