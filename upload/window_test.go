//go:build system

package upload

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/evict"
)

// steps counts tier's operations on the disk.
type steps struct {
	mu sync.Mutex
	n  map[string]int
}

func (w *world) countSteps() *steps {
	s := &steps{n: map[string]int{}}
	w.tier.Step = func(step string) {
		s.mu.Lock()
		s.n[step]++
		s.mu.Unlock()
	}
	return s
}

// want fails unless so many segments were read, and so many intents written.
func (s *steps) want(t *testing.T, checks, intents int) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.n["upload:fsync"] != checks || s.n["upload:intent"] != intents {
		t.Errorf("%d segments were read and %d intents written, want %d and %d", s.n["upload:fsync"], s.n["upload:intent"], checks, intents)
	}
}

// reading lists the segments that the process has open, as a-0/START.
func (w *world) reading() []string {
	w.t.Helper()
	fds, err := os.ReadDir("/proc/self/fd")
	w.do(err)
	var out []string
	for _, fd := range fds {
		path, err := os.Readlink("/proc/self/fd/" + fd.Name())
		if rel, ok := strings.CutPrefix(path, w.path+"/"); ok && err == nil && strings.HasSuffix(rel, ".log") {
			out = append(out, rel)
		}
	}
	slices.Sort(out)
	return out
}

func (w *world) wantReading(names ...string) {
	w.t.Helper()
	if got := w.reading(); !slices.Equal(got, names) {
		w.t.Errorf("open are %v, want %v", got, names)
	}
}

// sending sets up a partition of n segments, whose PUTs are blocked.
func (w *world) sending(n int) (*putBlocker, *steps) {
	w.t.Helper()
	w.fill("a-0", n)
	s, g := w.countSteps(), w.blockPuts()
	w.open()
	w.after(time.Second)
	return g, s
}

// onPut calls a function in each PUT of one segment, such as a-0/10.
func (w *world) onPut(name string, do func() error) {
	w.store.SetHook(func(_ context.Context, op, key string) error {
		if op == "put" && strings.HasSuffix(key, ".log") && short(key) == name {
			return do()
		}
		return nil
	})
}

// recordedPrefix returns the uploaded prefix in the metadata of a segment, such as a-0/10.
func (w *world) recordedPrefix(name string) string {
	w.puts.mu.Lock()
	defer w.puts.mu.Unlock()
	for key, o := range w.puts.opts {
		if strings.HasSuffix(key, ".log") && short(key) == name {
			return o.Metadata[bucket.UploadedBelowKey]
		}
	}
	return ""
}

// Later segments overtake a slow upload, but only within the window, and are not evicted before it.
func TestWindowBehindSlowUpload(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 40)
		w.checkpoint(map[string]uint64{"a-0": 1000})
		w.opt.Retention.For = func(string) evict.Rule { return evict.Rule{Tiered: true} }
		steps := w.countSteps()
		w.onPut("a-0/0", func() error {
			time.Sleep(time.Minute)
			return nil
		})
		w.open()
		w.after(50 * time.Second)
		w.want("a-0", "luuuuuuu"+strings.Repeat("l", 33))
		w.after(time.Minute)
		w.want("a-0", strings.Repeat("r", 40)+"l")
		steps.want(t, 40, 40)
		for name, want := range map[string]string{"a-0/0": "0", "a-0/70": "0", "a-0/80": "80"} {
			if got := w.recordedPrefix(name); got != want {
				t.Errorf("%s records the prefix %q, want %s", name, got, want)
			}
		}
	})
}

// The oldest segment of an Iggy partition is sent alone, and the others together.
func TestOldestIggySegmentIsNotOvertaken(t *testing.T) {
	bubble(t, func(w *world) {
		const dir, sealed = "streams/0/topics/0/partitions/0", 5
		w.tier.Layout = layout.Iggy
		w.do(os.MkdirAll(w.path+"/"+dir, 0o755))
		for i := range uint64(sealed + 1) {
			log, index, _ := segmenttest.Iggy(i*10, 2, 5, 1000)
			w.write(logName(dir, i*10), log)
			w.write(strings.TrimSuffix(logName(dir, i*10), ".log")+".index", index)
		}
		var begun atomic.Int64
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "put" && strings.HasSuffix(key, ".log") {
				begun.Add(1)
				time.Sleep(time.Minute)
			}
			return nil
		})
		w.open()
		for _, want := range []int64{1, sealed} {
			w.after(50 * time.Second)
			if got := begun.Load(); got != want {
				t.Errorf("%d uploads have begun, want %d", got, want)
			}
		}
	})
}

// A segment that can never be uploaded does not hold the recorded prefix back.
func TestPrefixPassesOversizedSegment(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 2)
		w.do(os.Truncate(w.path+"/"+logName("a-0", 0), 6<<30))
		w.open()
		w.after(time.Second)
		w.want("a-0", "lul")
		if got := w.recordedPrefix("a-0/10"); got != "10" {
			t.Errorf("the recorded prefix is %q", got)
		}
	})
}

// A segment that keeps failing stops its partition, is reported, and is retried with backoff.
func TestWindowBehindFailingUpload(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 40)
		var tries atomic.Int64
		w.onPut("a-0/20", func() error {
			tries.Add(1)
			time.Sleep(time.Second)
			return objstore.ErrTooLarge
		})
		w.open()
		w.after(10 * time.Minute)
		w.want("a-0", "uuluuuuuuu"+strings.Repeat("l", 31))
		if n := w.notEvictable(status.ReasonFailing); n != 1 || tries.Load() > 30 {
			t.Errorf("%d segments are failing after %d tries", n, tries.Load())
		}
	})
}

// A later segment that fails is not retried while the first one is sent, nor blamed on that one.
func TestFailureClosesWindow(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 2)
		var tries atomic.Int64
		w.store.SetHook(func(_ context.Context, op, key string) error {
			switch {
			case op != "put" || !strings.HasSuffix(key, ".log"):
			case short(key) == "a-0/0":
				time.Sleep(time.Minute)
			case tries.Add(1) == 1:
				return objstore.ErrTooLarge
			}
			return nil
		})
		w.open()
		w.after(50 * time.Second)
		w.want("a-0", "lll")
		if n := w.notEvictable(status.ReasonFailing); n != 0 {
			t.Errorf("%d segments are failing", n)
		}
		w.after(11 * time.Second)
		w.want("a-0", "uul")
	})
}

// All uploads of a window resume after an outage, without a second verification or a tombstone.
func TestWindowResumes(t *testing.T) {
	bubble(t, func(w *world) {
		g, steps := w.sending(10)
		w.store.SetHook(func(context.Context, string, string) error { return objstore.ErrTransient })
		close(g.release)
		w.after(10 * time.Minute)
		steps.want(t, windowSize, windowSize)
		w.store.SetHook(nil)
		w.after(time.Minute)
		w.want("a-0", "uuuuuuuuuul")
		steps.want(t, 10, 10)
		w.wantReading()
		if n := len(w.v.Deletions.Pending()); n != 0 {
			t.Errorf("%d tombstones", n)
		}
	})
}

// Only the segment that changes while the window is sent is uploaded again.
func TestChangeInWindow(t *testing.T) {
	bubble(t, func(w *world) {
		g, steps := w.sending(3)
		f := w.edit("a-0", fmt.Sprintf("%020d.log", 10))
		f.write(0, []byte{0})
		f.close()
		w.after(time.Second)
		steps.want(t, 3, 3)
		close(g.release)
		w.after(5 * time.Second)
		w.want("a-0", "uuul")
		steps.want(t, 4, 4)
	})
}

// A partition without a running upload gets the next free slot.
func TestWindowYields(t *testing.T) {
	bubble(t, func(w *world) {
		w.opt.Concurrency = 3
		w.fill("b-0", 0)
		g, _ := w.sending(20)
		w.seal("b-0", 0)
		w.after(time.Second)
		g.release <- struct{}{}
		w.after(time.Second)
		if got := w.puts.logs()[3:]; !slices.Equal(got, []string{"b-0/0"}) {
			t.Errorf("the free slot went to %v", got)
		}
	})
}

// The end of a backlog is uploaded at full concurrency too.
func TestBacklogEndsAtFullConcurrency(t *testing.T) {
	bubble(t, func(w *world) {
		for i := range 16 {
			w.fill(fmt.Sprint("a-", i), 2)
		}
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "put" && strings.HasSuffix(key, ".log") {
				time.Sleep(2 * time.Second)
			}
			return nil
		})
		w.open()
		w.after(5 * time.Second)
		if n := w.b.Status().UploadsQueued; n != 0 {
			t.Errorf("%d segments are left after the time of two uploads", n)
		}
	})
}

// A pause lets the running uploads finish, and a stop gives each of them a tombstone.
func TestWindowAtPauseAndStop(t *testing.T) {
	bubble(t, func(w *world) {
		g, steps := w.sending(20)
		w.b.Gate.Pause()
		close(g.release)
		w.after(time.Minute)
		steps.want(t, windowSize, windowSize)
		w.blockPuts()
		w.b.Gate.Resume()
		w.after(time.Second)
		w.halt()
		w.wantReading()
		if n := len(w.v.Deletions.Pending()); n != windowSize {
			t.Errorf("%d tombstones", n)
		}
	})
}

// One segment of a partition is verified at a time, and four of the volume.
func TestVerificationsAreLimited(t *testing.T) {
	for partitions, want := range map[int]int64{1: 1, 10: 4} {
		bubble(t, func(w *world) {
			for i := range partitions {
				w.fill(fmt.Sprint("a-", i), 3)
			}
			var verifying atomic.Int64
			w.tier.Step = func(step string) {
				if step == "upload:fsync" {
					verifying.Add(1)
					time.Sleep(time.Minute)
				}
			}
			w.open()
			w.after(30 * time.Second)
			if n := verifying.Load(); n != want {
				t.Errorf("%d partitions verify %d segments at a time, want %d", partitions, n, want)
			}
		})
	}
}

func TestLowBandwidthLimitsConcurrency(t *testing.T) {
	bubble(t, func(w *world) {
		w.opt.Bandwidth = 20 << 20
		g, _ := w.sending(20)
		if n := g.total(); n != 5 {
			t.Errorf("%d uploads are running", n)
		}
	})
}
