//go:build system

package upload

import (
	"context"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// The store's own retries do not hide an outage.
func TestStallShowsBehindRetries(t *testing.T) {
	bubble(t, func(w *world) {
		w.opt.Store = bucket.Plain(objstore.Decorate(w.puts, objstore.Options{Retry: objstore.RetryOptions{Patience: StoreRetryTimeout}}))
		w.opt.SegmentTimeout = 20 * time.Minute
		for i := range 8 {
			w.fill(fmt.Sprintf("a-%d", i), 2)
		}
		var down atomic.Bool
		down.Store(true)
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if down.Load() && strings.Contains(key, "/a-") {
				return objstore.ErrTransient
			}
			return nil
		})
		w.open()
		w.after(90 * time.Second)
		if s := w.b.Status(); !s.UploadStalled {
			t.Errorf("not stalled after 90 s without a store: %+v", s)
		}
		down.Store(false)
		w.after(30 * time.Second)
		if s := w.b.Status(); s.UploadStalled || s.UploadLagBytes != 0 {
			t.Errorf("after the outage: %+v", s)
		}
		log := w.logs.String() // one line for all partitions at once, one after a minute, one when it is over
		if failed, again := strings.Count(log, "upload failed"), strings.Count(log, "uploads have recovered"); failed != 2 || again != 1 {
			t.Errorf("%d lines about failures, %d about their end:\n%s", failed, again, log)
		}
	})
}

// The status reports no problem for the circuit breaker's text, so that must not hide lasting failures.
func TestLastingFailuresOutrankTheBreaker(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 2)
		w.opt.Unreachable = func() (time.Time, bool) { return time.Now(), true }
		w.store.SetHook(func(_ context.Context, _, key string) error {
			if strings.Contains(key, "/a-0") {
				return objstore.ErrTransient
			}
			return nil
		})
		w.open()
		for _, want := range []string{"the store has been unreachable", "a-0: "} {
			w.after(45 * time.Second)
			if why := w.b.Status().UploadStalledWhy; !strings.HasPrefix(why, want) {
				t.Errorf("got %q, want %q", why, want)
			}
		}
	})
}

// While no upload is due, an outage that may already be over does not count as a stall.
func TestNotStalledForNothing(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 2)
		began := time.Now()
		w.opt.Unreachable = func() (since time.Time, unreachable bool) { return began, true }
		w.store.SetHook(func(context.Context, string, string) error { return objstore.ErrTransient })
		w.open()
		w.after(time.Second)
		if s := w.b.Status(); !s.UploadStalled || s.UploadLagBytes == 0 {
			t.Errorf("with segments to upload: %+v", s)
		}
		w.store.SetHook(nil)
		w.after(30 * time.Second)
		w.want("a-0", "uul")
		if s := w.b.Status(); s.UploadStalled {
			t.Errorf("with nothing to upload: %+v", s)
		}
	})
}

// Partitions whose uploads the store rejects do not block the other partitions, however many they
// are.
func TestManyThatFailAlone(t *testing.T) {
	bubble(t, func(w *world) {
		for i := range maxInterrupted {
			w.fill(fmt.Sprintf("a-%d", i), 1)
		}
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "put" && strings.Contains(key, "/a-") {
				return objstore.ErrAuth
			}
			return nil
		})
		w.fill("b-0", 0)
		w.open()
		w.after(30 * time.Minute)
		w.seal("b-0", 0)
		w.after(15 * time.Minute)
		w.want("b-0", "ul")
	})
}

// An outage of an hour costs no more than the interrupted uploads that are kept until the store
// recovers.
func TestLongOutageOfManyPartitions(t *testing.T) {
	bubble(t, func(w *world) {
		const partitions = maxInterrupted + 16
		for i := range partitions {
			w.fill(fmt.Sprintf("a-%d", i), 1)
		}
		var down atomic.Bool
		down.Store(true)
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if down.Load() && op == "put" && strings.Contains(key, "/a-") {
				return objstore.ErrTransient
			}
			return nil
		})
		var checks atomic.Int64
		w.tier.Step = func(step string) {
			if step == "upload:fsync" {
				checks.Add(1)
			}
		}
		w.open()
		w.after(time.Hour)
		if n := checks.Load(); n > maxInterrupted+8 {
			t.Errorf("%d segments were read during the outage", n)
		}
		if n := len(w.v.Deletions.Pending()); n > 8 {
			t.Errorf("%d tombstones", n)
		}
		tries := len(w.puts.all())
		if tries < 300 {
			t.Errorf("%d tries in an hour", tries)
		}
		down.Store(false)
		w.after(time.Minute)
		for i := range partitions {
			w.want(fmt.Sprintf("a-%d", i), "ul")
		}
	})
}

// Every segment is uploaded intact although the store throttles, loses responses, truncates bodies,
// is unreachable for a while, and has a clock that is an hour ahead.
func TestFlakyStore(t *testing.T) {
	bubble(t, func(w *world) {
		flaky := sim.WithFaults(w.store, sim.Faults{
			Seed: 1, Latency: 50 * time.Millisecond, BytesPerSecond: 1 << 20, Throttled: 0.1, Lost: 0.1, Cut: 0.2, Stale: 10 * time.Second, Skew: time.Hour,
			Outages: []sim.Outage{{From: 2 * time.Second, Until: time.Minute}},
		})
		w.opt.Store = bucket.Plain(objstore.Decorate(flaky, objstore.Options{Gate: &objstore.Limiter{}, Retry: objstore.RetryOptions{Patience: StoreRetryTimeout}}))
		w.tier.Store = bucket.Plain(objstore.Decorate(flaky, objstore.Options{}))
		// so that every object is read back
		w.opt.Features = func() objstore.Features { return objstore.Features{} }
		const partitions = 8
		for i := range partitions {
			w.fill(fmt.Sprintf("a-%d", i), 10)
		}
		w.open()
		w.after(15 * time.Minute)
		for i := range partitions {
			w.want(fmt.Sprintf("a-%d", i), "uuuuuuuuuul")
		}
	})
}

// An outage with a backlog of a thousand sealed segments costs few requests and little memory.
// Afterwards all segments are uploaded automatically.
func TestOutageOfTenMinutes(t *testing.T) {
	bubble(t, func(w *world) {
		const partitions, sealed, outage, latency = 8, 135, 10 * time.Minute, 50 * time.Millisecond
		for i := range partitions {
			w.fill(fmt.Sprintf("a-%d", i), sealed)
		}
		from := time.Now().Add(time.Second)
		var requests atomic.Int64 // during the outage
		w.store.SetHook(func(ctx context.Context, op, key string) error {
			if since := time.Since(from); since >= 0 && since < outage {
				requests.Add(1)
				return objstore.ErrTransient
			}
			time.Sleep(latency)
			return nil
		})
		var stored segmentsStored
		w.store.SetAfter(stored.hook)
		var breaker objstore.Breaker // as in a daemon's store
		w.opt.Store = bucket.Plain(objstore.Decorate(w.store, objstore.Options{Breaker: &breaker, Retry: objstore.RetryOptions{Patience: StoreRetryTimeout}}))
		w.tier.Store = bucket.Plain(objstore.Decorate(w.store, objstore.Options{Breaker: &breaker, Retry: objstore.RetryOptions{Max: 2 * time.Second}}))
		w.opt.Unreachable = breaker.Open
		w.opt.SegmentTimeout = 20 * time.Minute
		w.open()

		w.after(time.Until(from))
		if n := w.b.Status().Segments["sealed"]; n < 1000 {
			t.Fatalf("only %d segments wait", n)
		}
		before := heap()
		w.after(outage - time.Second)
		grown := heap() - before
		// Until the circuit breaker opens after five seconds, 16 uploads retry. The backoff
		// before the n-th try is at most 100 ms x 2^(n-1), and half of that on average, so each
		// makes hardly more than ten tries. Then one upload at a time sends a request every two
		// seconds for StoreRetryTimeout, which makes six requests including both ends, and backs
		// off for ten seconds.
		if n, most := requests.Load(), int64(16*10+10*60/20*6); n > most || n < 60 {
			t.Errorf("%d requests during the outage, want at most %d, and one in ten seconds", n, most)
		}
		// Each interrupted upload keeps a few KiB.
		if grown > 1<<20 {
			t.Errorf("the heap grew by %d bytes", grown)
		}
		if s := w.b.Status(); !s.UploadStalled {
			t.Errorf("not stalled: %+v", s)
		}
		t.Logf("%d requests, the heap grew by %d bytes", requests.Load(), grown)

		// Each segment needs two PUTs of 50 ms and their verification. With 16 concurrent uploads
		// that takes under a minute, plus ten seconds until the first retry.
		over := time.Now().Add(time.Second)
		for w.b.Status().UploadLagBytes > 0 {
			w.after(time.Second)
			if time.Since(over) > 2*time.Minute {
				t.Fatalf("%v after the outage: %+v", time.Since(over), w.b.Status())
			}
		}
		t.Logf("all was there %v after the outage", time.Since(over))
		for i := range partitions {
			name := fmt.Sprintf("a-%d", i)
			w.want(name, strings.Repeat("u", sealed)+"l")
			for n, start := range stored.of(name) {
				if offset, _ := strconv.Atoi(start); offset >= (n+windowSize)*perSegment {
					t.Fatalf("%s: segment %s was stored after only %d others", name, start, n)
				}
			}
		}
		if n := len(w.v.Deletions.Pending()); n > 8 {
			t.Errorf("%d tombstones", n)
		}
	})
}

// heap returns the size of the live heap in bytes.
func heap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// segmentsStored notes which segments are in the store, in order.
type segmentsStored struct {
	mu     sync.Mutex
	starts map[string][]string // by partition
}

func (s *segmentsStored) hook(_ context.Context, op, key string) error {
	partition, start, _ := strings.Cut(short(key), "/")
	if op != "put" || !strings.HasSuffix(key, ".log") {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.starts == nil {
		s.starts = map[string][]string{}
	}
	if all := s.starts[partition]; len(all) == 0 || all[len(all)-1] != start { // an upload may have been given up
		s.starts[partition] = append(all, start)
	}
	return nil
}

func (s *segmentsStored) of(partition string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.starts[partition]
}
