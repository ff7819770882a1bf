//go:build system

package gc_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/recovery/gc"
)

// A copy of a volume's objects under another name has none of the original's references, even if
// one of them is unreadable.
func TestCopyUnderAnotherName(t *testing.T) {
	inWorld(t, func(w *world) {
		w.lost("a", 2)
		for _, key := range w.keys("p/a/") {
			b, _ := w.Bytes(key)
			w.put(strings.Replace(key, "p/a/", "p/a.bak/", 1), string(b))
		}
		w.put(w.refs("p/a")[1], "")
		time.Sleep(time.Hour)
		all, shared := w.list(), w.keys("_shared")
		w.same("segments", []int64{all["a"].Segments, all["a.bak"].Segments}, "[2 0]")
		w.remove("a.bak")
		w.same("shared objects", w.keys("_shared"), shared)
		w.same("the copy", w.keys("a.bak"), none)
	})
}

// Files whose names only resemble those of tierfs are no volume, and no evidence that one is in use.
func TestForeignLookalikes(t *testing.T) {
	inWorld(t, func(w *world) {
		w.lost("a", 1)
		for _, key := range []string{"p/backup/owner", "p/a/.tierfs/manifest.bak", "p/a/.tierfs/alive-1.bak"} {
			w.put(key, "x")
		}
		c, err := catalog.Open(w.t.Context(), catalog.Options{Store: bucket.Plain(w.Store), Prefix: "p", SharePrefix: "p"})
		w.do(err)
		w.same("volumes", []int{len(c.Volumes()), len(w.list())}, "[1 1]")
		w.same("silent for an hour", time.Since(c.Volume("a").Seen) >= time.Hour, true)
		_, err = gc.Prepare(w.t.Context(), w.opt, gc.Target{Volume: "backup"})
		w.same("nothing to remove", errors.Is(err, gc.ErrNothingToRemove), true)
	})
}
