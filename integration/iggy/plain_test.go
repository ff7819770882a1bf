//go:build nightly

package iggy

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
)

// TestPlainDirectory checks that none of the server's operations loses data on a directory
// without tierfs.
func TestPlainDirectory(t *testing.T) {
	for _, persisted := range []bool{false, true} {
		w := newWorld(t, iggyserver.Config{Persisted: persisted})
		w.serve()
		w.runLifecycle(func() {})
		w.stop()
	}
}

// TestServerHandlesDamagedFiles checks how the server handles missing and damaged files.
func TestServerHandlesDamagedFiles(t *testing.T) {
	const refused = 1 << 63
	for what, tc := range map[string]struct {
		damage string // a command in the partition's directory
		left   uint64 // the first offset that is left
	}{
		"the first log is gone": {"rm *0000.log", 1000},
		"a later log is gone":   {"rm *1000.log", refused},
		"an index is gone":      {"rm *0000.index", 0},
		"a torn index":          {"truncate -s 10 *0000.index", 0},
		"a damaged header":      {"dd if=/dev/zero of=$(echo *0000.log) bs=256 count=1 conv=notrunc", refused},
		"no write-ahead log":    {"rm -r prepares-*", refused},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, iggyserver.Config{})
			w.serve()
			w.do(iggyserver.Request{Do: "create", Topic: 0})
			w.send(0, 3500)
			w.checkpoint()
			w.stop()
			w.shell("cd streams/0/topics/0/partitions/0 && " + tc.damage)

			w.serve()
			if tc.left == refused {
				w.wantRefused(0)
			} else {
				w.wantAll(0, tc.left, 3500)
			}
			w.stop()
		})
	}
}

// wantRefused checks that the server does not serve a topic.
func (w *world) wantRefused(topic int) {
	w.t.Helper()
	got, err := w.server.Do(w.ctx, iggyserver.Request{Do: "poll", Topic: topic, Count: 1})
	if err == nil || !strings.Contains(err.Error(), iggyserver.Unavailable) {
		w.t.Fatalf("a poll of topic %d gives %+v, %v", topic, got, err)
	}
}
