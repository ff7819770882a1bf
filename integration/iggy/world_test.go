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
	lives  map[int]uint64     // how often each topic has been deleted
}

func newWorld(t *testing.T, config iggyserver.Config) *world {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 4*wait.Timeout())
	t.Cleanup(cancel)
	w := &world{t: t, ctx: ctx, config: config, root: t.TempDir(), lives: map[int]uint64{}}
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
	r.Life = w.lives[r.Topic]
	reply, err := w.server.Do(w.ctx, r)
	w.must(err)
	if r.Do == "delete" {
		w.lives[r.Topic]++
	}
	return reply
}

// kill ends the server as a crash does.
func (w *world) kill() {
	w.t.Helper()
	w.must(w.server.Kill())
	w.server = nil
}

// recreate deletes a topic, and creates an empty one with its number.
func (w *world) recreate(topic int) {
	w.t.Helper()
	w.do(iggyserver.Request{Do: "delete", Topic: topic})
	w.do(iggyserver.Request{Do: "create", Topic: topic})
}

// checkpoint makes the write-ahead logs remove their links, so that all segments before the one with the last
// message can be evicted.
func (w *world) checkpoint() {
	w.t.Helper()
	for topic := range 10 {
		switch {
		case w.server == nil || w.config.Links(topic) <= 1:
		case !w.config.Persisted && w.config.Cluster == nil: // much faster on a real server
			w.restart()
			w.must(wait.Until(w.ctx, func() (bool, error) { return w.config.Links(topic) <= 1, nil }))
		default:
			w.do(iggyserver.Request{Do: "checkpoint", Topic: topic})
		}
	}
}

// segmentFile returns the path of a segment's file.
func (w *world) segmentFile(topic int, start uint64, suffix string) string {
	return filepath.Join(w.partition(topic), segment.FormatBaseOffset(start)+suffix)
}

// send sends messages in batches of which four fill a segment.
func (w *world) send(topic, count int) {
	w.t.Helper()
	w.do(iggyserver.Request{Do: "send", Topic: topic, Count: count, Batch: 250})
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

func (w *world) partition(topic int) string { return w.config.PartitionDir(topic) }
