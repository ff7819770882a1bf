package coldread

import (
	"cmp"
	"context"
	"maps"
	"os"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
)

const (
	firstBudget = defaultShortTimeout / 2
	segmentFD   = 7
	segmentNode = 42
	// pipe is the size of the direct READs of sendfile(2).
	pipe = 64 << 10
	// silence is how long the store may be silent.
	silence = 500 * time.Millisecond
	// servingName is the name of Kafka's network threads and request handlers.
	servingName = "data-plane-kafk"
)

func pread(size int) call { return call{kind: kindOfRead(int64(size)), fd: segmentFD} }

func sendfile(socket int64) call { return call{kind: sendfileCall, fd: segmentFD, connection: socket} }

// fakeKafka is a policy whose broker threads are in the system calls that the test sets. Its segment has
// 1 GiB, and the data takes an hour to arrive.
type fakeKafka struct {
	*Policy
	t                *testing.T
	cache            *fakeCache
	segment          *Segment
	handler, network uint32 // two of the broker's threads

	buffered  bool                     // the READs pass through the page cache
	readLocal func([]byte, int64) bool // Request.ReadLocal
	partition linux.Handle

	mu    sync.Mutex
	calls map[uint32]call
}

func newFakeKafka(t *testing.T, v version) *fakeKafka {
	k := &fakeKafka{t: t, cache: &fakeCache{fetch: after(time.Hour)}, segment: new(Segment), calls: map[uint32]call{}}
	k.handler, k.network = newThread(t, servingName), newThread(t, servingName)
	k.Policy = newPolicy(t, layout.Kafka, func(o *Options) {
		o.Cache = k.cache
		o.MaxBlocked = 4
	})
	k.Opened(k.handler, Opening{Segment: new(Segment), Created: true})

	k.set(k.handler, call{kind: parkedCall})
	k.threads.advance(k.handler, idleHandler)
	k.kafkas.inspect = func(uint32) (version, error) {
		if v == unknownVersion {
			return v, errNoJar
		}
		return v, nil
	}
	k.threads.callOf = func(tid uint32) call {
		k.mu.Lock()
		defer k.mu.Unlock()
		return k.calls[tid]
	}
	k.threads.listAll = func() []uint32 {
		k.mu.Lock()
		defer k.mu.Unlock()
		return slices.Collect(maps.Keys(k.calls))
	}
	return k
}

// newThread returns an idle thread of this process with the given name, which ends with the test.
func newThread(t *testing.T, name string) uint32 {
	tids, end := make(chan uint32), make(chan struct{})
	var thread sync.WaitGroup
	thread.Go(func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		const comm = "/proc/thread-self/comm"
		old := linux.ThreadName(uint32(unix.Gettid()))
		defer os.WriteFile(comm, []byte(old), 0)

		if err := os.WriteFile(comm, []byte(name), 0); err != nil {
			t.Error(err)
		}
		tids <- uint32(unix.Gettid())
		<-end
	})
	t.Cleanup(func() {
		close(end)
		thread.Wait()
	})
	return <-tids
}

// after is a store that delivers d after each request.
func after(d time.Duration) func(context.Context, chunkcache.Object) error {
	return func(ctx context.Context, _ chunkcache.Object) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// failing is a store that responds with an error.
func failing(err error) func(context.Context, chunkcache.Object) error {
	return func(context.Context, chunkcache.Object) error { return err }
}

func (k *fakeKafka) set(tid uint32, c call) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.calls[tid] = c
}

func (k *fakeKafka) context(tid uint32, off int64, size int) context.Context {
	return WithOrigin(k.t.Context(), Origin{Thread: tid, File: segmentNode, Off: off, Size: int64(size), Writable: true, Direct: !k.buffered})
}

// read makes a READ from within a call, and returns how long it took.
func (k *fakeKafka) read(tid uint32, c call, off int64, size int) (time.Duration, error) {
	k.set(tid, c)
	began := time.Now()
	err := k.Read(k.context(tid, off, size), Request{
		Segment: k.segment, Object: chunkcache.Object{Size: 1 << 30}, Buf: make([]byte, size), Off: off,
		ReadLocal: k.readLocal, Partition: k.partition,
	})
	return time.Since(began), err
}

// lookUp reads a batch header on the request handler.
func (k *fakeKafka) lookUp(off int64) (time.Duration, error) {
	return k.read(k.handler, pread(shortHeader), off, shortHeader)
}

// served is the result of attempt for a READ that gets its data.
const served = Wait + 1

// attempt makes a READ as package fs does, and returns what the thread is told.
func (k *fakeKafka) attempt(tid uint32, c call, off int64, size int) Reply {
	_, err := k.read(tid, c, off, size)
	if err == nil {
		return served
	}
	return k.Reply(k.context(tid, off, size), err)
}

// send repeats a READ of the network thread as Kafka does, with an fstat(2) before each attempt. It
// returns the first other reply than Again, or Again after the limit.
func (k *fakeKafka) send(c call, off int64, size int, limit time.Duration) (reply Reply, took time.Duration) {
	began := time.Now()
	for reply = Again; reply == Again && time.Since(began) < cmp.Or(limit, time.Hour); {
		k.Stated(k.network, segmentNode)
		reply = k.attempt(k.network, c, off, size)
	}
	return reply, time.Since(began)
}

// beginOutage makes the store silent since a minute ago.
func (k *fakeKafka) beginOutage() { k.cache.silent = time.Now().Add(-time.Minute) }
