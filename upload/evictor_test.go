//go:build system

package upload

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/upload/evict"
)

func fixed(r evict.Rule) func(string) evict.Rule { return func(string) evict.Rule { return r } }

var everything = map[string]uint64{"a-0": 1000, "a-1": 1000, "a-2": 1000, "a-3": 1000, "b-0": 1000, "c-0": 1000}

// A segment's age is that of its records, or of its file if they have no times or times
// in the future.
func TestEvictByAge(t *testing.T) {
	t.Run("of the records", func(t *testing.T) {
		bubble(t, func(w *world) {
			w.fill("a-0", 3) // records of an hour ago, 10 ms a segment
			w.checkpoint(everything)
			w.opt.Retention.For = fixed(evict.Rule{Tiered: true, Age: 2 * time.Hour, Size: evict.Unlimited})
			w.open()
			w.after(59 * time.Minute)
			w.want("a-0", "uuul")
			w.after(time.Minute + 10*time.Second)
			w.want("a-0", "rrrl")
		})
	})
	t.Run("of the file", func(t *testing.T) {
		bubble(t, func(w *world) {
			w.tier.Layout = layout.Generic // its records have no times
			w.fill("a", 2)
			for i, age := range []time.Duration{time.Hour, 10 * time.Minute} {
				at := time.Now().Add(-age)
				w.do(os.Chtimes(filepath.Join(w.path, logName("a", uint64(i*perSegment))), at, at))
			}
			w.opt.Retention.For = fixed(evict.Rule{Tiered: true, Age: time.Hour, Size: evict.Unlimited})
			w.open()
			w.after(10 * time.Second)
			w.want("a", "rul")
			w.after(49 * time.Minute)
			w.want("a", "rul")
			w.after(time.Minute + 5*time.Second)
			w.want("a", "rrl")
		})
	})
	t.Run("timestamps of the future do not count", func(t *testing.T) {
		bubble(t, func(w *world) {
			w.do(os.Mkdir(filepath.Join(w.path, "a-0"), 0o755))
			log := segmenttest.KafkaBatch(0, time.Now().Add(1000*time.Hour), [][]byte{[]byte("x")})
			w.write(logName("a-0", 0), log)
			w.write(logName("a-0", 1), nil)
			at := time.Now().Add(-time.Hour)
			w.do(os.Chtimes(filepath.Join(w.path, logName("a-0", 0)), at, at))
			w.checkpoint(everything)
			w.opt.Retention.For = fixed(evict.Rule{Tiered: true, Age: time.Hour, Size: evict.Unlimited})
			w.open()
			w.after(10 * time.Second)
			w.want("a-0", "rl")
		})
	})
}

// A topic's size limit is shared among its partitions, counts the active segment, and
// evicts the oldest first.
func TestEvictBySize(t *testing.T) {
	t.Run("each partition its share", func(t *testing.T) {
		bubble(t, func(w *world) {
			w.fill("a-0", 5)
			w.fill("a-1", 3)
			w.fill("b-0", 4)
			w.checkpoint(everything)
			w.opt.Retention.For = func(topic string) evict.Rule {
				size := map[string]int64{"a": 5 * segmentSize, "b": evict.Unlimited}[topic]
				return evict.Rule{Tiered: true, Age: time.Duration(evict.Unlimited), Size: size}
			}
			w.open()
			w.after(10 * time.Second)
			w.want("a-0", "rrruul") // two and a half segments each
			w.want("a-1", "ruul")
			w.want("b-0", "uuuul")
		})
	})
	t.Run("0 keeps nothing that may go", func(t *testing.T) {
		bubble(t, func(w *world) {
			w.fill("a-0", 2)
			w.checkpoint(everything)
			w.opt.Retention.For = fixed(evict.Rule{Tiered: true, Age: time.Duration(evict.Unlimited)})
			w.open()
			w.after(10 * time.Second)
			w.want("a-0", "rrl")
			w.seal("a-0", 20)
			w.after(10 * time.Second)
			w.want("a-0", "rrrl")
		})
	})
	t.Run("the active segment grows", func(t *testing.T) {
		bubble(t, func(w *world) {
			w.fill("a-0", 2)
			w.checkpoint(everything)
			w.opt.Retention.For = fixed(evict.Rule{Tiered: true, Age: time.Duration(evict.Unlimited), Size: 3 * segmentSize})
			w.open()
			w.after(10 * time.Second)
			w.want("a-0", "uul")
			f := w.edit("a-0", filepath.Base(logName("a-0", 20)))
			f.write(0, make([]byte, 2*segmentSize-100))
			w.after(10 * time.Second)
			w.want("a-0", "rul")
			f.close()
		})
	})
}

// Due segments stay, with the reason in the status, until the broker's checkpoints have
// passed them.
func TestEvictionWaitsForCheckpoints(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 3)
		w.checkpoint(map[string]uint64{"a-0": 5})
		w.commit(everything)
		w.opt.Retention.For = fixed(evict.Rule{Tiered: true})
		w.open()
		w.after(time.Hour)
		w.want("a-0", "uuul")
		if a := w.notEvictable(layout.RecoveryPoint); a != 3 {
			t.Errorf("%+v", a)
		}
		w.checkpoint(map[string]uint64{"a-0": 20})
		w.after(10 * time.Second)
		w.want("a-0", "rrul")
	})
}

// A failed eviction is retried with backoff, and succeeds when the store has recovered.
func TestEvictionFailureIsTriedAgain(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 2)
		w.checkpoint(everything)
		w.open()
		w.after(time.Second)
		w.close()
		// A local segment whose marker is found at startup is compared with the store.
		w.opt.Retention.For = fixed(evict.Rule{Tiered: true})
		var back atomic.Bool
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if !back.Load() && op == "head" && strings.HasSuffix(key, ".log") {
				return objstore.ErrTransient
			}
			return nil
		})
		w.open()
		w.after(10 * time.Minute)
		w.want("a-0", "uul")
		if n := strings.Count(w.logs.String(), "eviction failed"); n < 5 || n > 20 {
			t.Errorf("%d tries in ten minutes", n)
		}
		back.Store(true)
		w.after(evict.MaxBackoff + evict.CheckInterval)
		w.want("a-0", "rrl")
	})
}
