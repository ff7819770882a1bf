//go:build system

package upload

import (
	"context"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/clock"
)

func TestStatusNamesTheTimeLimit(t *testing.T) {
	bubble(t, func(w *world) {
		w.fillLarge("a-0", 1)
		w.opt.Store = behindProxy(w.store, &network{total: 64 << 10}, func() time.Duration { return 20 * time.Second })
		w.open()
		w.after(5 * time.Minute)
		if s := w.b.Status(); !regexp.MustCompile(`time limit of about (18|19|20)s`).MatchString(s.UploadStalledWhy) {
			t.Errorf("the status says %q", s.UploadStalledWhy)
		}
	})
}

func TestEvictNowOutlastsBadLuck(t *testing.T) {
	for name, c := range map[string]struct{ cuts, slowHeads int32 }{"cuts": {2, 0}, "one HEAD": {0, 1}, "two HEADs": {0, 2}} {
		bubble(t, func(w *world) {
			w.fillLarge("a-0", 1)
			w.checkpoint(map[string]uint64{"a-0": 1250})
			w.opt.Store = behindProxy(w.store, &network{total: 64 << 10}, cutFirst(c.cuts, 20*time.Second))
			w.open()
			if c.slowHeads > 0 {
				w.after(time.Minute)
			}
			var heads atomic.Int32
			w.store.SetHook(func(ctx context.Context, op, _ string) error {
				if op == "head" && heads.Add(1) <= c.slowHeads {
					clock.Sleep(ctx, 6*time.Second)
				}
				return ctx.Err()
			})

			r, err := w.b.Evictor.EvictNow(context.Background(), nil, true, nil)
			if err != nil || r.Cause != nil || r.Evicted.Segments != 1 {
				t.Errorf("%s: got %+v, %v", name, r, err)
			}
		})
	}
}
