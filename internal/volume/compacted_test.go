package volume

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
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

// A watch that starts while the broker replaces the cleaner's checkpoint must not bring back the
// older offsets. The older file is long, so that the watch is usually the last to finish parsing.
func TestWatchKeepsNewerCleanerCheckpoint(t *testing.T) {
	const file, entries = "cleaner-offset-checkpoint", 20_000
	older := fmt.Appendf(nil, "0\n%d\n", entries)
	for i := range entries {
		older = fmt.Appendf(older, "t %d 8\n", i)
	}

	runInBubble(t, "concurrent rename", func(t *testing.T) {
		w := newWorld(t, 1)
		root := w.dir(".")
		for round := range 20 {
			w.write(file, older)
			w.write(file+".tmp", []byte("0\n1\nt 0 16\n"))

			var renaming sync.WaitGroup
			var err error
			renaming.Go(func() { err = w.v.Namespace.Rename(root, file+".tmp", root, file, 0) })
			w.v.Table.Watch().Close()
			renaming.Wait()
			w.do(err)

			if got := w.v.compaction.checkpoint[w.partition("t-0").name]; got != 16 {
				t.Fatalf("round %d: the cleaner's offset is %d, want 16", round, got)
			}
		}
	})
}
