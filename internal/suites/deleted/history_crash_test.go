//go:build system

package deleted

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

// The daemon dies before it has saved a removal in the background.
func TestRemovalSurvivesAnEarlyCrash(t *testing.T) {
	for name, tc := range map[string]struct {
		run     func(*broker)
		current string
	}{
		"before the unlink":           {func(b *broker) { b.beginRetention(0, 10); b.remount(); b.unlinkSegments(10, 0) }, "20-40"},
		"after the unlink":            {func(b *broker) { b.beginRetention(0, 10); b.unlinkSegments(0, 10); b.remount() }, "20-40"},
		"before the cleaner's unlink": {func(b *broker) { b.beginCleaning(0, 10, 20, 30); b.remount(); b.unlinkSegments(0, 10, 20, 30) }, "35-40"},
		"after the next pass has replaced the renamed file": {func(b *broker) {
			b.beginCleaning(0, 10, 20, 30)
			b.beginCleaning(0)
			b.remount()
			b.unlinkSegments(0, 10, 20, 30)
		}, "35-40"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, false, func(t *testing.T, w *world) {
				tc.run(w.keeping("a", 1, func(b *broker) { b.compacted = tc.current == "35-40" }))
				w.after(2 * settle)
				w.wantLogs(tc.current, "0-40")
			})
		})
	}
}

// crash stops a broker's daemon at one of the keeper's crash points. From there on the store refuses
// all requests, and the changes of the history's files are undone before the next mount.
type crash struct {
	*broker
	remaining int // crash points to pass
	files     map[string][]byte
	reached   chan struct{}
}

func (c *crash) at(step string) {
	if !strings.HasPrefix(step, "keep:") {
		return
	}
	c.remaining--
	if c.remaining != -1 {
		return
	}
	c.t.Log("crash at", step)
	c.store.SetHook(func(context.Context, string, string) error { return objstore.ErrTransient })
	for _, file := range c.historyFiles() {
		c.files[file], _ = os.ReadFile(file)
	}
	c.reached <- struct{}{}
}

// pass lets time pass, and mounts the volume again after the crash.
func (c *crash) pass(d time.Duration) {
	end := time.Now().Add(d)
	select {
	case <-time.After(d):
	case <-c.reached:
		c.kill()
		for _, file := range c.historyFiles() {
			c.must(os.Remove(file))
		}
		for file, content := range c.files {
			c.must(os.WriteFile(file, content, 0o600))
		}
		c.store.SetHook(nil)
		c.mount()
	}
	c.after(time.Until(end))
}

// The steps save two removals, merge them, release the first segment, and delete the manifest.
func TestHistorySurvivesACrashAtEachStep(t *testing.T) {
	const short = 20 * time.Minute
	for point, reached := 0, true; reached; point++ {
		bubble(t, point%2 == 0, func(t *testing.T, w *world) {
			c := &crash{remaining: point, files: map[string][]byte{}, reached: make(chan struct{}, 1)}
			c.broker = w.keeping("a", 1, func(b *broker) { b.step = c.at })
			c.reload(short)
			for _, start := range []uint64{0, 10} {
				c.beginRetention(start)
				c.pass(deleteDelay)
				c.unlinkSegments(start)
				c.pass(short/2 - deleteDelay - time.Second)
			}
			w.wantLogs("20-40", "0-40")
			c.pass(short / 2)
			w.wantLogs("20-40", "10-40")
			w.wantInBucket("10-40")
			c.pass(short / 2)
			w.wantNoHistory("20-40", c.broker)
			reached = c.remaining < 0
			if !reached && point < 20 {
				t.Errorf("there are only %d crash points", point)
			}
		})
	}
}
