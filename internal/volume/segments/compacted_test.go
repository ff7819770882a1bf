//go:build system

package segments

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/layout"
)

// A topic that was compacted before the first mount has no temporary files of the cleaner, but the
// cleaner's checkpoint lists it. It is permanently excluded from tiering, and segments that an
// older version has evicted stay readable.
func TestCompactedBeforeTheMount(t *testing.T) {
	const file, names = "cleaner-offset-checkpoint", "0\n1\nt 0 17\n"
	wantNever := func(t *testing.T, w *world) {
		t.Helper()
		w.wantRefused(w.upload("t-0", w.starts[1]), layout.Compaction)
		w.wantRefused(w.evict("t-0", w.starts[1]), layout.Compaction)
		if got := w.partition("t-0").Reason(); got != layout.Compaction {
			t.Errorf("the partition's reason is %q", got)
		}
	}
	runInBubble(t, "there at the start", func(t *testing.T) {
		var logged bytes.Buffer
		w := newWorld(t, 4)
		w.remote(w.starts[0])
		w.write(file, []byte(names))
		w.tune = func(o *Options) { o.Log = slog.New(slog.NewTextHandler(&logged, nil)) }
		w.reopen()
		w.v.Table.Watch().Close()
		wantNever(t, w)
		w.wantContent(w.dir("t-0"), name(w.starts[0]), w.logs[w.starts[0]])
		if !strings.Contains(logged.String(), "partition=t-0 segments=1") {
			t.Errorf("the evicted segment is not named: %s", logged.String())
		}
		w.do(os.Remove(filepath.Join(w.path, file))) // as operators do to force a full compaction
		w.reopen()
		w.v.Table.Watch().Close()
		wantNever(t, w)
	})
	runInBubble(t, "written by a running broker", func(t *testing.T) {
		w := newWorld(t, 3)
		w.v.Table.Watch().Close()
		w.do(w.upload("t-0", w.starts[0]))
		w.write(file+".tmp", []byte(names))
		root := w.dir(".")
		w.do(w.v.Namespace.Rename(root, file+".tmp", root, file, 0))
		wantNever(t, w)
	})
	runInBubble(t, "written before the first scan", func(t *testing.T) {
		w := newWorld(t, 3)
		w.do(w.upload("t-0", w.starts[0]))
		w.write(file, []byte(names))
		w.wantRefused(w.evict("t-0", w.starts[0]), layout.Compaction)
	})
	runInBubble(t, "of another partition", func(t *testing.T) {
		w := newWorld(t, 3)
		w.write(file, []byte("0\n1\nt 1 17\n"))
		w.v.Table.Watch().Close()
		w.remote(w.starts[0])
	})
}
