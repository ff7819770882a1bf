package coldread

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
)

// fakeCache caches nothing. Every read calls fetch, which returns or blocks.
type fakeCache struct {
	warm  bool
	fetch func(ctx context.Context, o chunkcache.Object) error

	send      int64                                                // the result of Lookup
	prefetch  func(ctx context.Context, o chunkcache.Object) error // replaces fetch for Prefetch; may be nil
	awaited   [][2]int64                                           // the ranges of Prefetch
	lookups   int
	throttled bool
	isPlanned bool      // the previous lookup has failed, and its fetch continues
	silent    time.Time // when the store stopped responding; zero while it responds
}

func (c *fakeCache) Lookup(ctx context.Context, o chunkcache.Object, _ []byte, _ int64) (int64, error) {
	c.lookups++
	send := c.send
	if c.isPlanned {
		send = 0
	}
	err := c.fetch(ctx, o)
	c.isPlanned = err != nil
	return send, err
}

func (c *fakeCache) Prefetch(ctx context.Context, o chunkcache.Object, off, n int64) error {
	c.awaited = append(c.awaited, [2]int64{off, off + n})
	if c.prefetch != nil {
		return c.prefetch(ctx, o)
	}
	return c.fetch(ctx, o)
}

func (c *fakeCache) LastMissing(o chunkcache.Object) int64 { return o.Size - 1 }

func (c *fakeCache) Throttled() bool { return c.throttled }

func (c *fakeCache) StoreResponds(_ string, timeout time.Duration) bool {
	return c.silent.IsZero() || time.Since(c.silent) < timeout
}

func (c *fakeCache) TryReadAt(chunkcache.Object, []byte, int64) bool { return c.warm }

func (c *fakeCache) ReadAt(ctx context.Context, o chunkcache.Object, _ []byte, _ int64) error {
	return c.fetch(ctx, o)
}

// hang simulates a store that does not respond.
func hang(ctx context.Context, _ chunkcache.Object) error {
	<-ctx.Done()
	return ctx.Err()
}

func newPolicy(t *testing.T, kind layout.Kind, tune func(*Options)) *Policy {
	t.Helper()
	rules, err := layout.Find(kind, 0)
	if err != nil {
		t.Fatal(err)
	}
	root, err := unix.Open(t.TempDir(), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(root) })
	opt := Options{Cache: &fakeCache{fetch: hang}, Rules: func() *layout.Broker { return rules }, Root: root}
	if tune != nil {
		tune(&opt)
	}
	p := New(opt)
	t.Cleanup(p.Close)
	return p
}

func request(s *Segment) Request { return Request{Segment: s, Buf: make([]byte, 10)} }

// otherProgram returns a context for the reads of a process that is not a broker.
func otherProgram(t *testing.T) context.Context { return WithCaller(t.Context(), uint32(os.Getppid())) }

// nameThread sets the calling thread's name in /proc until the test ends, and returns a context for
// that thread's reads.
func nameThread(t *testing.T, name string) context.Context {
	t.Helper()
	runtime.LockOSThread()
	comm := filepath.Join("/proc/self/task", strconv.Itoa(unix.Gettid()), "comm")
	old, err := os.ReadFile(comm)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(comm, []byte(name), 0); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = os.WriteFile(comm, old, 0)
		runtime.UnlockOSThread()
	})
	return WithCaller(t.Context(), uint32(unix.Gettid()))
}

// TestRememberedError checks that a read that repeats a failed read does not wait again. Kafka's
// log cleaner is an exception, because the error would take the log directory offline. So is another
// program after the broker's failure, because it may wait longer.
func TestRememberedError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		p := newPolicy(t, layout.Kafka, func(o *Options) {
			o.Cache = &fakeCache{fetch: func(context.Context, chunkcache.Object) error { calls++; return nil }}
		})
		var s Segment
		s.recordFailure(0, span{0, 4096}, fmt.Errorf("%w: a consumer's", ErrUnavailable), false)
		if err := p.Read(otherProgram(t), request(&s)); err != nil || calls != 1 {
			t.Errorf("another program is told the broker's error: %v", err)
		}
		calls = 0
		s.recordFailure(0, span{0, 4096}, fmt.Errorf("%w: a program's", ErrUnavailable), true)
		if err := p.Read(otherProgram(t), request(&s)); !errors.Is(err, ErrUnavailable) || calls != 0 {
			t.Errorf("a reader waits again: %v", err)
		}
		if err := p.Read(nameThread(t, "kafka-log-cleaner-thread-0"), request(&s)); err != nil || calls != 1 {
			t.Errorf("the cleaner is told another reader's error: %v", err)
		}
		s.Forget()
		if err := p.Read(otherProgram(t), request(&s)); err != nil || calls != 2 {
			t.Errorf("an error that was forgotten is told: %v", err)
		}
	})
}

// TestDenied checks that a denied process gets an error regardless of its thread's name, and that
// the prefix of a long name matches, because the kernel truncates names.
func TestDenied(t *testing.T) {
	other := nameThread(t, "a-long-name-for")
	for what, tc := range map[string]struct {
		ctx  context.Context
		deny []string
		want bool
	}{
		"its thread":   {other, []string{"x", "a-long-name-for-a-process"}, true},
		"its process":  {other, []string{linux.ThreadName(uint32(os.Getpid()))}, true},
		"another name": {other, []string{"a-long-name", "updatedb"}, false},
		"no names":     {other, nil, false},
		"the kernel":   {t.Context(), []string{"a-long-name-for"}, false},
	} {
		p := newPolicy(t, layout.Kafka, func(o *Options) { o.Cache, o.Deny = &fakeCache{warm: true}, tc.deny })
		if err := p.Read(tc.ctx, request(new(Segment))); errors.Is(err, ErrDenied) != tc.want {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// TestOnlyReadsThatWaitTakeASlot checks that a read that is not served quickly needs a slot, and
// fails after the short timeout if there is none.
func TestOnlyReadsThatWaitTakeASlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const short = 100 * time.Millisecond
		respond := make(chan struct{})
		p := newPolicy(t, layout.Generic, func(o *Options) {
			o.MaxBlocked, o.ShortTimeout, o.Timeout = 1, short, time.Minute
			o.Cache = &fakeCache{fetch: func(ctx context.Context, _ chunkcache.Object) error {
				select {
				case <-respond:
					return nil
				case <-ctx.Done():
					return ctx.Err()
				}
			}}
		})
		first := make(chan error, 1)
		go func() { first <- p.Read(t.Context(), request(new(Segment))) }()
		time.Sleep(2 * short)
		if n := p.blocked.Load(); n != 1 {
			t.Errorf("%d reads block, want 1", n)
		}
		began := time.Now()
		if err := p.Read(t.Context(), request(new(Segment))); !errors.Is(err, ErrUnavailable) || !errors.Is(err, ErrBusy) || time.Since(began) != short {
			t.Errorf("without a place: %v after %v", err, time.Since(began))
		}
		close(respond)
		if err := <-first; err != nil {
			t.Error(err)
		}
		if n := p.blocked.Load(); n != 0 {
			t.Errorf("%d reads block after all", n)
		}
		p.opt.Cache = &fakeCache{warm: true}
		p.blocked.Store(1000)
		if err := p.Read(t.Context(), request(new(Segment))); err != nil {
			t.Errorf("a warm read fails: %v", err)
		}
	})
}

// TestReadsThatWaitWithoutLimit checks that threads that never retry wait without a slot, and that
// an unlimited timeout never expires.
func TestReadsThatWaitWithoutLimit(t *testing.T) {
	for what, tune := range map[string]func(*Options){
		"kafka-log-cleaner-thread-0":  func(o *Options) { o.MaxBlocked, o.Timeout = 1, 20*time.Millisecond },
		"ReplicaAlterLogDirsThread-0": func(o *Options) { o.MaxBlocked, o.Timeout = 1, 20*time.Millisecond },
		"for ever":                    func(o *Options) { o.MaxBlocked, o.Timeout = 2, -1 },
	} {
		t.Run(what, func(t *testing.T) {
			var calls atomic.Int64
			p := newPolicy(t, layout.Kafka, func(o *Options) {
				o.ShortTimeout = 10 * time.Millisecond
				tune(o)
				o.Cache = &fakeCache{fetch: func(context.Context, chunkcache.Object) error {
					if calls.Add(1) <= 5 {
						return objstore.ErrTransient
					}
					return nil
				}}
			})
			ctx := t.Context()
			if what != "for ever" {
				ctx = nameThread(t, what)
			}
			p.blocked.Store(1)
			if err := p.Read(ctx, request(new(Segment))); err != nil {
				t.Errorf("it fails: %v", err)
			}
		})
	}
}

// TestColdReaders checks which readers the cache treats as cold: a starting broker, another
// program and a backfill, but not a running broker.
func TestColdReaders(t *testing.T) {
	ctx := nameThread(t, "reader")
	for what, tc := range map[string]struct {
		prepare  func(p *Policy, tid uint32)
		backfill bool
		want     bool
	}{
		"another program":       {func(*Policy, uint32) {}, false, true},
		"a broker":              {func(p *Policy, tid uint32) { p.Opened(tid, Opening{Segment: new(Segment), Created: true}) }, false, false},
		"a broker far behind":   {func(p *Policy, tid uint32) { p.Opened(tid, Opening{Segment: new(Segment), Created: true}) }, true, true},
		"a broker that starts":  {func(p *Policy, tid uint32) { p.Opened(tid, Opening{Segment: new(Segment)}) }, false, true},
		"a broker that started": {func(p *Policy, tid uint32) { p.Opened(tid, Opening{Segment: new(Segment)}); p.Wrote(tid) }, false, false},
	} {
		var once bool
		p := newPolicy(t, layout.Kafka, func(o *Options) {
			o.Cache = &fakeCache{fetch: func(_ context.Context, o chunkcache.Object) error { once = o.Cold(); return nil }}
		})
		tc.prepare(p, Caller(ctx))
		r := request(new(Segment))
		r.Backfill = func() bool { return tc.backfill }
		if err := p.Read(ctx, r); err != nil || once != tc.want {
			t.Errorf("%s: %v, %v", what, once, err)
		}
	}
	if p := newPolicy(t, layout.Kafka, nil); p.startups.readsOnce(1<<30, time.Now()) {
		t.Error("a thread that does not exist counts as another program")
	}
}

// TestReadersOfASlowStoreAreServed checks that any number of Iggy's consumers, which mistake an
// error for the end of the data, are served as long as the store responds, and that their reads
// fail quickly if it does not.
func TestReadersOfASlowStoreAreServed(t *testing.T) {
	for _, unreachable := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			p := newPolicy(t, layout.Iggy, func(o *Options) {
				o.MaxBlocked, o.Cache = 2, &fakeCache{fetch: hang, silent: time.Now()}
				if !unreachable {
					o.Cache = &slowStore{slots: make(chan struct{}, 4), fetches: map[*byte]chan struct{}{}}
				}
			})
			const readers = 24
			ended := make(chan time.Duration, readers)
			failed := atomic.Int64{}
			for range readers {
				go func() {
					began := time.Now()
					if p.Read(t.Context(), request(new(Segment))) != nil {
						failed.Add(1)
					}
					ended <- time.Since(began)
				}()
			}
			soon := 0
			for range readers {
				if <-ended < unavailableAfter+defaultShortTimeout+time.Millisecond {
					soon++
				}
			}
			if unreachable && (failed.Load() != readers || soon != readers-2) {
				t.Errorf("the store is unreachable: %d of %d fail, %d soon", failed.Load(), readers, soon)
			}
			if !unreachable && failed.Load() > 0 {
				t.Errorf("%d of %d readers fail though the store responds", failed.Load(), readers)
			}
		})
	}
}

// slowStore takes 400 ms for each request, and serves a limited number of requests at a time. A
// fetch continues after its reader has timed out.
type slowStore struct {
	fakeCache
	slots   chan struct{}
	mu      sync.Mutex
	fetches map[*byte]chan struct{} // by destination buffer; closed when the data has arrived
}

func (c *slowStore) ReadAt(ctx context.Context, _ chunkcache.Object, b []byte, _ int64) error {
	c.mu.Lock()
	done := c.fetches[&b[0]]
	if done == nil {
		done = make(chan struct{})
		c.fetches[&b[0]] = done
		go func() {
			c.slots <- struct{}{}
			time.Sleep(400 * time.Millisecond)
			<-c.slots
			close(done)
		}()
	}
	c.mu.Unlock()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// A read is marked as random access only if the reader is known not to be a broker.
func TestRandomAccessReaders(t *testing.T) {
	var random bool
	p := newPolicy(t, layout.Kafka, func(o *Options) {
		o.Cache = &fakeCache{fetch: func(_ context.Context, o chunkcache.Object) error {
			random = o.RandomAccess
			return nil
		}}
	})
	want := func(ctx context.Context, reader string, want bool) {
		if err := p.Read(ctx, request(new(Segment))); err != nil || random != want {
			t.Errorf("%s reads at random: %v, %v", reader, random, err)
		}
	}
	ctx := nameThread(t, "reader")
	want(t.Context(), "an unknown thread", false)
	want(ctx, "another program", true)
	p.Opened(Caller(ctx), Opening{Segment: new(Segment)})
	want(ctx, "a broker", false)
}
