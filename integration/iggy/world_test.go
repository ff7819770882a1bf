//go:build system

package iggy

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// soak asks for the long forms of the tests.
var soak = os.Getenv("TIERFS_SOAK") != ""

// bothDurabilities runs a test with a server that syncs nothing, and with one that syncs each flush.
func bothDurabilities(t *testing.T, test func(t *testing.T, persisted bool)) {
	t.Run("persisted false", func(t *testing.T) { test(t, false) })
	t.Run("persisted true", func(t *testing.T) { test(t, true) })
}

// bothInSoak is bothDurabilities for a slow test: only its long form has the server that syncs.
func bothInSoak(t *testing.T, test func(t *testing.T, persisted bool)) {
	if soak {
		bothDurabilities(t, test)
	} else {
		test(t, false)
	}
}

// world is a server with its directory.
type world struct {
	t      *testing.T
	ctx    context.Context
	config iggyserver.Config
	root   string
	server *iggyserver.Server // nil: none runs
}

func newWorld(t *testing.T, config iggyserver.Config) *world {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*wait.Timeout())
	t.Cleanup(cancel)
	w := &world{t: t, ctx: ctx, config: config, root: t.TempDir()}
	w.config.Dir = filepath.Join(w.root, "data")
	w.must(os.Mkdir(w.config.Dir, 0o755))
	t.Cleanup(func() {
		if w.server != nil {
			_ = w.server.Kill()
		}
	})
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) tryServe() error {
	server, err := launch(w.root, w.config)
	if err != nil {
		return err
	}
	if err := server.Serves(w.ctx); err != nil {
		return errors.Join(err, server.Kill())
	}
	w.server = server
	return nil
}

func (w *world) serve() {
	w.t.Helper()
	w.must(w.tryServe())
}

func (w *world) stop() {
	w.t.Helper()
	server := w.server
	w.server = nil
	w.must(server.Stop())
}

func (w *world) restart() {
	w.t.Helper()
	w.stop()
	w.serve()
}

func (w *world) do(r iggyserver.Request) iggyserver.Reply {
	w.t.Helper()
	reply, err := w.server.Do(w.ctx, r)
	w.must(err)
	return reply
}

// send sends messages in flushes of two batches.
func (w *world) send(topic, count int) {
	w.t.Helper()
	for ; count > 0; count -= 500 {
		w.do(iggyserver.Request{Do: "send", Topic: topic, Count: min(count, 500), Batch: 250})
	}
}

// wantAll polls a topic and checks that it has exactly the messages from offset from up to next.
func (w *world) wantAll(topic int, from, next uint64) {
	w.t.Helper()
	if got := w.do(iggyserver.Request{Do: "poll", Topic: topic, Offset: from, Count: 1 << 30}); got.Count != int(next-from) || got.Next != next {
		w.t.Fatalf("topic %d has %d messages up to %d, want those from %d to %d; the server says: %s", topic, got.Count, got.Next, from, next, w.server.Log.Tail(5))
	}
}

// oldest returns where the oldest segment of a topic starts.
func (w *world) oldest(topic int) uint64 { return w.baseOffsets(topic)[0] }

// baseOffsets returns where the segments of a topic start, as the broker sees them.
func (w *world) baseOffsets(topic int) (starts []uint64) {
	w.t.Helper()
	entries, err := os.ReadDir(w.partition(topic))
	w.must(err)
	for _, e := range entries {
		if start, suffix, ok := segment.ParseBaseOffset(e.Name()); ok && strings.HasSuffix(suffix, ".log") {
			starts = append(starts, start)
		}
	}
	return starts
}

func (w *world) partition(topic int) string {
	return filepath.Join(w.config.Dir, "streams/0/topics", string(rune('0'+topic)), "partitions/0")
}
