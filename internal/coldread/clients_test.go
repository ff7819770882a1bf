package coldread

import (
	"context"
	"errors"
	"maps"
	"os"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

const (
	firstBudget = defaultShortTimeout / 2
	segmentFD   = 7
	page        = 4096
	// silence is how long the store may be silent.
	silence = 500 * time.Millisecond
)

func headerAt(off int64) call { return call{kind: lookupCall, fd: segmentFD, off: off, size: 17} }

func sendfile(fd int64) call { return call{kind: sendCall, fd: fd, off: -1, size: 1 << 20} }

// fakeKafka is a policy whose broker threads are in the system calls that the test sets. The test's
// own thread makes the READs, and its data takes an hour to arrive.
type fakeKafka struct {
	*Policy
	ctx     context.Context
	cache   *fakeCache
	segment Segment
	dropped [][2]int64

	readLocal func([]byte, int64) bool // Request.ReadLocal
	partition linux.Handle

	mu    sync.Mutex
	calls map[uint32]call
}

func newFakeKafka(t *testing.T) *fakeKafka {
	k := &fakeKafka{ctx: nameThread(t, "data-plane-kafk"), cache: &fakeCache{fetch: after(time.Hour)}, calls: map[uint32]call{}}
	k.Policy = newPolicy(t, layout.Kafka, func(o *Options) {
		o.Cache = k.cache
		o.MaxBlocked = 4
		o.Recover = func(pid, fd int, off, n int64) {
			if pid != os.Getpid() || fd != segmentFD {
				t.Errorf("recovering descriptor %d of process %d", fd, pid)
			}
			k.dropped = append(k.dropped, [2]int64{off, off + n})
		}
	})
	k.Opened(Caller(k.ctx), Opening{Segment: new(Segment), Created: true})
	k.threads.callOf = func(tid uint32) call {
		k.mu.Lock()
		defer k.mu.Unlock()
		return k.calls[tid]
	}
	k.pageSize = page
	k.largeFolios = false
	k.threads.inodeOf = func(_ uint32, fd int64) uint64 { return uint64(fd) }
	k.threads.listAll = func() []uint32 {
		k.mu.Lock()
		defer k.mu.Unlock()
		return slices.Collect(maps.Keys(k.calls))
	}
	return k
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

func (k *fakeKafka) set(tid uint32, c call) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.calls[tid] = c
}

// read makes a READ from within a call, and returns how long it took.
func (k *fakeKafka) read(c call, off int64, size int) (time.Duration, error) {
	k.set(Caller(k.ctx), c)
	began := time.Now()
	err := k.Read(k.ctx, Request{
		Segment: &k.segment, Object: chunkcache.Object{Size: 1 << 30}, Buf: make([]byte, size), Off: off,
		Inode: func() uint64 { return segmentFD }, ReadLocal: k.readLocal, Partition: k.partition,
	})
	return time.Since(began), err
}

// A network thread waits for its budget once, whatever the settings allow other reads. Only the
// failure that the broker sees drops pages.
func TestSendHasASmallBudget(t *testing.T) {
	for name, c := range map[string]call{"sendfile": sendfile(segmentFD), "TLS": parseCall(preadLine(tlsRead, 100<<20))} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := newFakeKafka(t)
				k.opt.Timeout = -1
				if took, err := k.read(c, 100<<20, 1<<20); !errors.Is(err, ErrReadAhead) || took != firstBudget || k.dropped != nil {
					t.Errorf("read-ahead: %v after %v, dropped %v", err, took, k.dropped)
				}
				took, err := k.read(c, 100<<20, page)
				if !errors.Is(err, ErrUnavailable) || errors.Is(err, ErrReadAhead) || took != minWait {
					t.Errorf("the kernel's second request: %v after %v", err, took)
				}
				if len(k.dropped) != 1 || k.dropped[0][0] > 50<<20 || k.dropped[0][1] <= 100<<20 {
					t.Errorf("dropped %v, which may miss the header of a send of 50 MiB", k.dropped)
				}
				if took, _ := k.read(c, 0, page); took != minWait {
					t.Errorf("the thread's next connection waits for %v", took)
				}
			})
		})
	}
}

// If the data arrives between a failed read-ahead and the kernel's second request, the remaining pages
// are dropped, and only once.
func TestReadAheadResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t)
		if _, err := k.read(sendfile(segmentFD), 1<<20, 1<<20); !errors.Is(err, ErrReadAhead) {
			t.Fatalf("read-ahead: %v", err)
		}

		k.cache.fetch = after(0)
		for _, off := range []int64{0, 1 << 20, 1<<20 + page} {
			if _, err := k.read(sendfile(segmentFD), off, page); err != nil {
				t.Fatal(err)
			}
		}
		if want := [][2]int64{{1<<20 + page, 2 << 20}}; !slices.Equal(k.dropped, want) {
			t.Errorf("dropped %v, want %v", k.dropped, want)
		}
	})
}

// A consumer that is faster than a healthy store keeps its connection. A consumer that a slow store
// feeds in small pieces does not block the thread.
func TestSendsEarnTime(t *testing.T) {
	for size, wantFailure := range map[int]bool{1 << 20: false, page: true} {
		synctest.Test(t, func(t *testing.T) {
			k := newFakeKafka(t)
			k.cache.fetch = after(20 * time.Millisecond)
			began, err := time.Now(), error(nil)
			for i := 0; i < 100 && err == nil; i++ {
				_, err = k.read(sendfile(segmentFD), int64(i*size), size)
			}
			if (err != nil) != wantFailure || (err != nil && time.Since(began) > firstBudget+time.Millisecond) {
				t.Errorf("%d bytes every 20 ms: %v after %v", size, err, time.Since(began))
			}
		})
	}
}

// Another program's read also yields, but the read of a thread that must not get an error does not.
func TestOtherReadersYield(t *testing.T) {
	for name, fails := range map[string]bool{"tar": true, "kafka-log-clean": false} {
		synctest.Test(t, func(t *testing.T) {
			k := newFakeKafka(t)
			k.ctx, k.cache.fetch = nameThread(t, name), after(250*time.Millisecond)
			if fails {
				k.ctx = otherProgram(t)
			}
			k.set(1<<30, sendfile(segmentFD))
			if took, err := k.read(call{}, 0, page); errors.Is(err, errSenderWaits) != fails {
				t.Errorf("%s: %v after %v", name, err, took)
			}
		})
	}
}

// Where the thread's call is not known, the size of the READ decides, until the call is known.
func TestUnknownCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t)
		if took, _ := k.read(call{}, 0, 1<<20); took != firstBudget {
			t.Errorf("a large READ waits for %v", took)
		}
		if took, _ := k.read(call{}, 10<<20, page); took != 20*time.Second {
			t.Errorf("a small READ waits for %v", took)
		}
		time.Sleep(retryWithin)
		time.AfterFunc(time.Millisecond, func() { k.set(Caller(k.ctx), sendfile(segmentFD)) })
		if took, _ := k.read(call{}, 20<<20, page); took != samplePeriod+firstBudget {
			t.Errorf("a small READ that turns out to be a send waits for %v", took)
		}
		time.Sleep(time.Minute)
		if took, _ := k.read(call{}, 30<<20, page); took != firstBudget {
			t.Errorf("the next small READ of that thread waits for %v", took)
		}
	})
}

// A send does not wait for data that cannot arrive soon. Its failure is a fault only in an outage.
func TestSendFailsAtOnce(t *testing.T) {
	for name, throttled := range map[string]bool{"throttled": true, "outage": false} {
		synctest.Test(t, func(t *testing.T) {
			k := newFakeKafka(t)
			k.cache.throttled = throttled
			if !throttled {
				k.cache.silent = time.Now().Add(-silence)
			}
			for range 2 {
				took, err := k.read(sendfile(segmentFD), 0, page)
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
		k := newFakeKafka(t)
		k.cache.fetch = after(200 * time.Millisecond)
		_, _ = k.read(sendfile(segmentFD), 0, 1<<20)
		if _, err := k.read(sendfile(segmentFD), 0, page); !errors.Is(err, ErrSendDeferred) {
			t.Fatalf("the first attempt: %v", err)
		}
		time.Sleep(50 * time.Millisecond)
		if _, err := k.read(sendfile(segmentFD), 0, 1<<20); err != nil {
			t.Errorf("the retry: %v", err)
		}
		time.Sleep(time.Second)
		k.cache.fetch = after(time.Hour)
		if took, _ := k.read(sendfile(segmentFD), 0, page); took != defaultShortTimeout {
			t.Errorf("a retry whose data does not arrive waits for %v", took)
		}
		time.Sleep(defaultShortTimeout)
		if took, _ := k.read(sendfile(segmentFD), 0, page); took != minWait {
			t.Errorf("the next retry waits for %v", took)
		}
	})
}

// The search for another copy of a damaged object has the limits of the read that needs it.
func TestWaitHasTheLimitsOfARead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t)
		read := request(&k.segment)
		read.Inode = func() uint64 { return segmentFD }
		search := func(ctx context.Context) error { return after(time.Second)(ctx, chunkcache.Object{}) }
		k.set(Caller(k.ctx), headerAt(0))
		if err := k.Wait(k.ctx, read, search); err != nil {
			t.Errorf("on a request handler: %v", err)
		}
		k.set(Caller(k.ctx), sendfile(segmentFD))
		began := time.Now()
		if err := k.Wait(k.ctx, read, search); err == nil || time.Since(began) != firstBudget {
			t.Errorf("on a network thread: %v after %v", err, time.Since(began))
		}
	})
}

// callOf parses the kernel's real description of a sleeping thread.
func TestCallOfARealThread(t *testing.T) {
	file, err := os.CreateTemp(t.TempDir(), "segment")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	const size = 64 << 20 // more than a socket buffers
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err = errors.Join(err, file.Truncate(size)); err != nil {
		t.Fatal(err)
	}
	fd, tids := int(file.Fd()), make(chan int)
	var sender sync.WaitGroup
	sender.Go(func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		tids <- unix.Gettid()
		for err := error(nil); err == nil || err == unix.EINTR; {
			_, err = unix.Sendfile(pair[0], fd, new(int64), size)
		}
	})
	tid, c := uint32(<-tids), call{}
	wait.Eventually(t, "the thread to enter sendfile", func() bool {
		c = callOf(tid)
		return c.kind == sendCall
	})
	if want := (call{kind: sendCall, fd: int64(fd), off: -1, size: size}); c != want {
		t.Errorf("got %+v, want %+v", c, want)
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil || inodeOf(tid, c.fd) != st.Ino {
		t.Errorf("inode %d, want %d: %v", inodeOf(tid, c.fd), st.Ino, err)
	}
	if all := threadsOf(tid, func(string) bool { return true }); !slices.Contains(all, tid) {
		t.Errorf("thread %d is not among %v", tid, all)
	}
	unix.Close(pair[1])
	sender.Wait()
	unix.Close(pair[0])
}

// Once a segment's sends fail, a send does not make another network thread wait for its whole budget.
func TestFailingSendYields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newFakeKafka(t)
		k.set(otherThread, sendfile(segmentFD))
		if took, _ := k.read(sendfile(segmentFD), 0, page); took != firstBudget {
			t.Errorf("the first send waits for %v", took)
		}
		took, err := k.read(sendfile(segmentFD), 0, page)
		if took > 2*samplePeriod || !errors.Is(err, errSenderWaits) || !errors.Is(err, errSend) {
			t.Errorf("its retry: %v after %v", err, took)
		}
	})
}
