//go:build system

package upload

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/upload/evict"
)

// The ownership check, and uploads that free a full disk, have priority over other uploads.
// Deletions have the lowest priority.
func TestUrgency(t *testing.T) {
	bubble(t, func(w *world) {
		w.opt.Concurrency = 2
		w.fill("a-0", 3)
		w.checkpoint(everything)
		w.opt.Retention.DiskHigh, w.opt.Retention.DiskLow = 90, 80
		full := time.Now().Add(time.Second)
		w.opt.Disk = func() (evict.Disk, error) {
			if time.Now().Before(full) {
				return evict.Disk{Used: 1, Total: 100}, nil
			}
			return evict.Disk{Used: 95 << 30, Total: 100 << 30}, nil
		}
		var mu sync.Mutex
		seen := map[string]string{} // priorities in the order of the calls, by operation
		w.store.SetHook(func(ctx context.Context, op, key string) error {
			if strings.HasSuffix(key, "/owner") {
				op = "owner " + op
			}
			if strings.Contains(key, "/.tierfs/") {
				op = "sign of life"
			}
			note := func(what string) {
				mu.Lock()
				defer mu.Unlock()
				seen[what] += string("hopwr"[objstore.PriorityOf(ctx)-objstore.Housekeeping])
			}
			note(op)
			if op == "put" && strings.HasSuffix(key, ".log") {
				time.Sleep(evict.CheckInterval + time.Second) // meanwhile the partition becomes urgent
				note("put's end")
			}
			return nil
		})
		w.tier.DeleteGrace = time.Minute
		w.open()
		w.after(time.Minute)
		w.want("a-0", "rrrl")
		w.deleteSegment("a-0", 0)
		w.after(2 * time.Minute)
		mu.Lock()
		defer mu.Unlock()
		for op, want := range map[string]string{
			"owner head": "pph", "owner put": "p", "put": "oooopp", "put's end": "ppp", "delete": "hh",
		} {
			if seen[op] != want {
				t.Errorf("%s: %q, want %q", op, seen[op], want)
			}
		}
	})
}
