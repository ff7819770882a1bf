//go:build system

package upload

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/status"
)

// A failing upload is retried under the same key with exponential backoff, logs once a minute, and
// counts as stalled after a minute.
func TestBackoff(t *testing.T) {
	bubble(t, func(w *world) {
		w.opt.BackoffMax = 2 * time.Second
		w.opt.Concurrency = 1
		w.fill("a-0", 2)
		var failing atomic.Bool
		failing.Store(true)
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if failing.Load() && op == "put" && strings.Contains(key, "a-0") {
				return objstore.ErrTransient
			}
			return nil
		})
		w.open()
		w.after(59 * time.Second)
		if s := w.b.Status(); s.UploadStalled || s.UploadLagBytes == 0 || s.UploadsQueued != 2 {
			t.Errorf("after 59 s: %+v", s)
		}
		w.after(4 * time.Second)
		if s := w.b.Status(); !s.UploadStalled || !strings.Contains(s.UploadStalledWhy, "a-0") {
			t.Errorf("after a minute of failures: stalled %v, %q", s.UploadStalled, s.UploadStalledWhy)
		}
		var gaps []time.Duration
		at := w.puts.times()
		for i := range at[1:] {
			gaps = append(gaps, at[i+1].Sub(at[i]))
		}
		const ms = time.Millisecond
		want := []time.Duration{100 * ms, 200 * ms, 400 * ms, 800 * ms, 1600 * ms, 2000 * ms, 2000 * ms}
		if !slices.Equal(gaps[:len(want)], want) {
			t.Errorf("pauses %v, want %v", gaps[:len(want)], want)
		}
		if keys := slices.Compact(w.puts.all()); len(keys) != 1 {
			t.Errorf("an outage used %d keys: %v", len(keys), keys)
		}
		failing.Store(false)
		w.after(3 * time.Second)
		w.want("a-0", "uul")
		if s := w.b.Status(); s.UploadStalled || s.UploadLagBytes != 0 || s.UploadsQueued != 0 {
			t.Errorf("after the outage: %+v", s)
		}
		if n := len(w.v.Deletions.Pending()); n != 0 {
			t.Errorf("an outage left %d tombstones", n)
		}
		// Success resets the backoff.
		failing.Store(true)
		tries := len(w.puts.times())
		w.seal("a-0", 20)
		w.after(450 * time.Millisecond)
		if at := w.puts.times()[tries:]; len(at) < 2 || at[1].Sub(at[0]) != 100*time.Millisecond {
			t.Errorf("tries after a success at %v", at)
		}
		if n := strings.Count(w.logs.String(), "upload failed"); n != 3 {
			t.Errorf("%d log lines of failures, want one at the start of each outage and one a minute:\n%s", n, w.logs.String())
		}
	})
}

// Uploads that fail in one partition show in the status and do not hold up another
// partition.
func TestFailureBlocksOnePartition(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 3)
		w.fill("b-0", 6)
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "put" && strings.Contains(key, "a-0") {
				return objstore.ErrAuth
			}
			return nil
		})
		w.open()
		w.after(5 * time.Second)
		w.want("a-0", "llll")
		w.want("b-0", "uuuuuul")
		w.after(2 * time.Minute)
		if s := w.b.Status(); !s.UploadStalled || w.notEvictable(status.ReasonFailing) != 1 {
			t.Errorf("status %+v", s)
		}
		w.store.SetHook(nil)
		w.after(11 * time.Second)
		w.want("a-0", "uuul")
	})
}

// During an outage all partitions together make about one attempt in ten seconds, and all
// catch up after it.
func TestOutageTriesOneAtATime(t *testing.T) {
	bubble(t, func(w *world) {
		for i := range 20 {
			w.fill(fmt.Sprintf("a-%d", i), 2)
		}
		var mu sync.Mutex
		inside, most := 0, 0
		down := true
		w.store.SetHook(func(ctx context.Context, op, key string) error {
			mu.Lock()
			out := down && strings.Contains(key, "/a-")
			if out {
				inside++
				most = max(most, inside)
			}
			mu.Unlock()
			if !out {
				return nil
			}
			time.Sleep(20 * time.Millisecond)
			mu.Lock()
			inside--
			mu.Unlock()
			return objstore.ErrTransient
		})
		w.open()
		w.after(30 * time.Second)
		mu.Lock()
		most = 0
		mu.Unlock()
		before := len(w.puts.all())
		w.after(10 * time.Minute)
		mu.Lock()
		if most != 1 {
			t.Errorf("%d tries at once during an outage", most)
		}
		down = false
		mu.Unlock()
		if n := len(w.puts.all()) - before; n > 70 || n < 50 {
			t.Errorf("%d tries in ten minutes, want about one in ten seconds", n)
		}
		w.after(15 * time.Second)
		for i := range 20 {
			w.want(fmt.Sprintf("a-%d", i), "uul")
		}
	})
}

// A segment that fails verification is uploaded as it is, once, and logged once. Later segments do
// not wait for it.
func TestUnverifiedSegment(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 3)
		name := logName("a-0", 10)
		log, err := os.ReadFile(filepath.Join(w.path, name))
		w.do(err)
		bad := slices.Clone(log)
		bad[len(bad)-1] ^= 1
		w.write(name, bad)
		var checks atomic.Int64
		w.tier.Step = func(step string) {
			if step == "upload:fsync" {
				checks.Add(1)
			}
		}
		w.open()
		w.after(time.Hour)
		w.want("a-0", "ulul") // its broker may still repair it
		if checks.Load() != 3 {
			t.Errorf("%d checks of 3 segments", checks.Load())
		}
		w.checkpoint(everything)
		w.after(10 * time.Second)
		w.want("a-0", "uuul")
		if s := w.b.Status(); s.Unverified != 1 || s.UploadStalled || s.UploadsQueued != 0 || s.UploadLagBytes != 0 {
			t.Errorf("status %+v", s)
		}
		if n := strings.Count(w.logs.String(), "as it is"); n != 1 {
			t.Errorf("said %d times", n)
		}
		f := w.edit("a-0", filepath.Base(name))
		f.write(0, log)
		f.close()
		w.after(2 * time.Second) // one tick may pass before the change is seen, and one before the examination
		w.want("a-0", "uuul")
		if s := w.b.Status(); s.Unverified != 0 {
			t.Errorf("it was repaired: %+v", s)
		}
	})
}

// An empty segment blocks neither uploads nor evictions, and is checked only once.
func TestEmptySegment(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 3)
		w.checkpoint(everything)
		w.write(logName("a-0", 10), nil)
		w.open()
		w.after(time.Minute)
		if s := w.b.Status(); s.Segments["uploaded"] != 3 || s.UploadLagBytes != 0 || s.UploadsQueued != 0 {
			t.Errorf("status %+v", s)
		}
		r, err := w.b.Evictor.EvictNow(w.t.Context(), nil, true, nil)
		w.do(err)
		w.want("a-0", "rlrl")
		if len(r.Stayed) != 1 || r.Stayed[status.ReasonActive].Segments != 1 {
			t.Errorf("%+v", r)
		}
	})
}

// If a proxy in front of the store rejects large bodies, the upload is retried and reported, and
// other partitions continue. No other object is sent again.
func TestTooLargeForTheStore(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 2)
		w.fill("b-0", 2)
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "put" && strings.HasSuffix(key, ".log") && strings.Contains(key, "/a-0/") {
				return objstore.ErrTooLarge
			}
			return nil
		})
		w.open()
		w.after(time.Hour)
		w.want("a-0", "lll")
		w.want("b-0", "uul")
		logs, others := 0, 0
		for _, key := range w.puts.all() {
			switch {
			case !strings.Contains(key, "/a-0/"):
			case strings.HasSuffix(key, ".log"):
				logs++
			default:
				others++
			}
		}
		if logs < 10 || logs > 40 || others > 4 {
			t.Errorf("the segment was sent %d times in an hour, and what belongs to it %d times", logs, others)
		}
		size := fmt.Sprintf("(it has %d bytes)", segmentSize)
		if s := w.b.Status(); !s.UploadStalled || !strings.Contains(s.UploadStalledWhy, "too large") || !strings.Contains(s.UploadStalledWhy, size) {
			t.Errorf("%+v", s)
		}
		if n := w.b.uploader.outage.failures; n != 0 {
			t.Errorf("all partitions wait for the store after %d failures", n)
		}
		w.store.SetHook(nil)
		w.after(6 * time.Minute)
		w.want("a-0", "uul")
	})
}

// An upload waits for the sync of a sidecar file without counting as stalled, and then includes
// that file.
func TestSidecarBeingWritten(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 1)
		w.openVolume()
		f := w.create("a-0", "00000000000000000000.timeindex", make([]byte, 12))
		defer f.close()
		w.run()
		w.after(30 * time.Second)
		w.want("a-0", "ll")
		if s := w.b.Status(); s.UploadStalled || w.notEvictable(status.ReasonSidecar) != 1 {
			t.Errorf("status %+v", s)
		}
		f.sync()
		w.after(watchMinInterval + time.Millisecond)
		w.want("a-0", "ul")
		if files := w.storedSidecars("a-0"); files[".timeindex"] == nil || files[".index"] == nil {
			t.Errorf("in addition to the segment the store has %v", files)
		}
	})
}

// Any write during an upload, even of the same byte, discards the object and causes a new
// upload.
func TestChangedDuringUpload(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 1)
		g := w.blockPuts()
		w.open()
		w.after(time.Second)
		f := w.edit("a-0", filepath.Base(logName("a-0", 0)))
		one := make([]byte, 1)
		_, err := unix.Pread(f.fd, one, 0)
		w.do(err)
		f.write(0, one) // the same byte, so only the change count reveals the write
		close(g.release)
		w.after(2 * time.Second)
		w.want("a-0", "ul")
		logs := w.puts.logs()
		if len(logs) != 2 || len(w.v.Deletions.Pending()) != 1 {
			t.Errorf("puts %v, %d tombstones", logs, len(w.v.Deletions.Pending()))
		}
		f.close()
	})
}

// An object that does not verify gets a tombstone, and its segment stays local until an
// upload does verify.
func TestStoreThatKeepsWrongBytes(t *testing.T) {
	bubble(t, func(w *world) {
		w.opt.Features = nil
		w.fill("a-0", 1)
		var fine atomic.Bool
		w.store.SetAfter(func(_ context.Context, op, key string) error {
			if !fine.Load() && op == "put" && strings.HasSuffix(key, ".log") {
				w.store.Corrupt(key, func(b []byte) []byte {
					b[0] ^= 1
					return b
				})
			}
			return nil
		})
		w.open()
		w.after(5 * time.Second)
		w.want("a-0", "ll")
		if n := len(w.v.Deletions.Pending()); n < 2 {
			t.Errorf("%d tombstones of uploads that did not verify", n)
		}
		fine.Store(true)
		w.after(11 * time.Second)
		w.want("a-0", "ul")
	})
}

// Deleting a segment whose upload keeps failing gives that upload a tombstone, and the
// next segment follows.
func TestDeletedWhileItFails(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 2)
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "put" && strings.Contains(key, "a-0") {
				return objstore.ErrTransient
			}
			return nil
		})
		w.open()
		w.after(time.Minute)
		w.deleteSegment("a-0", 0)
		w.after(time.Second)
		if n := len(w.v.Deletions.Pending()); n != 1 {
			t.Errorf("%d tombstones", n)
		}
		w.store.SetHook(nil)
		w.after(11 * time.Second)
		w.want("a-0", "ul")
	})
}

// When a failing segment is deleted, the next segment inherits neither its backoff nor the stalled
// status.
func TestTheNextOneStartsAfresh(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 2)
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "put" && short(key) == "a-0/0" {
				return objstore.ErrInvalid
			}
			return nil
		})
		w.open()
		w.after(2 * time.Minute)
		if s := w.b.Status(); !s.UploadStalled {
			t.Errorf("status %+v", s)
		}
		w.deleteSegment("a-0", 0)
		w.after(time.Second)
		w.want("a-0", "ul")
		if s := w.b.Status(); s.UploadStalled {
			t.Errorf("status %+v", s)
		}
	})
}

// After an outage, the partitions that only wait behind others do not count as failing. A partition
// that the store still rejects does, also between its tries.
func TestBacklogAfterAnOutageIsNoFailure(t *testing.T) {
	for rejected, want := range map[string]int64{"no partition": 0, "c-0": 1} {
		bubble(t, func(w *world) {
			w.opt.Concurrency = 1
			for _, partition := range []string{"a-0", "b-0", "c-0"} {
				w.fill(partition, 6)
			}
			recovery := time.Now().Add(2 * time.Minute)
			w.store.SetHook(func(_ context.Context, op, key string) error {
				if op != "put" || !strings.HasSuffix(key, ".log") {
					return nil
				}
				if time.Now().Before(recovery) || strings.Contains(key, rejected) {
					return objstore.ErrTransient
				}
				time.Sleep(20 * time.Second)
				return nil
			})
			w.open()
			w.after(time.Until(recovery) + 35*time.Second + time.Duration(want)*time.Minute)

			for range 60 {
				s := w.b.Status()
				if got := w.notEvictable(status.ReasonFailing); got != want || s.UploadStalled != (want > 0) || s.UploadsQueued < 7 {
					t.Errorf("the store rejects %s: %d of %d segments fail: %q", rejected, got, s.UploadsQueued, s.UploadStalledWhy)
					return
				}
				w.after(time.Second)
			}
		})
	}
}
