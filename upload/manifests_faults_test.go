//go:build system

package upload

import (
	"bytes"
	"context"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Whatever keeps one partition's manifest from the store, the other manifests are written. The fault
// is logged with its partition, and the manifest follows when the fault has ended.
func TestManifestFaultStaysInItsPartition(t *testing.T) {
	const epochs = "a-0/leader-epoch-checkpoint"
	for name, fault := range map[string]func(w *world) (repair func()){
		"large file": func(w *world) func() {
			w.write(epochs, make([]byte, 5<<20))
			return func() { w.write(epochs, []byte("0\n0\n")) }
		},
		"unreadable file": func(w *world) func() {
			w.do(os.Mkdir(filepath.Join(w.path, epochs), 0o755))
			return func() { w.do(os.Remove(filepath.Join(w.path, epochs))) }
		},
		"refused object": func(w *world) func() {
			var repaired atomic.Bool
			key, _ := w.partition("a-0").ManifestKey()
			w.store.SetHook(func(_ context.Context, op, asked string) error {
				if op == "put" && asked == key && !repaired.Load() {
					return objstore.ErrTooLarge
				}
				return nil
			})
			return func() { repaired.Store(true) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				w.fill("a-0", 2)
				w.fill("b-0", 2)
				w.open()
				w.after(manifestPace)
				repair := fault(w)
				defer w.manifests()()
				w.after(3 * manifestPace)

				parts, root := w.stored()
				if len(parts["b-0"].Records) != 2 || len(root.Partitions) != 2 || len(root.Logs) != 2 {
					w.t.Errorf("the store has %d partition manifests, and the volume's has %v and %v", len(parts), root.Partitions, root.Logs)
				}
				if recorded := strings.Contains(root.Unknown["a-0"]["*"].Omitted, "leader-epoch"); recorded != strings.HasSuffix(name, "file") {
					w.t.Errorf("the volume's manifest records the omissions %v", root.Unknown)
				}
				if log := w.logs.String(); strings.Count(log, `err="a-0: `) != 1 || strings.Count(log, "cannot read a file") > 1 {
					w.t.Errorf("the log has %s", log)
				}

				repair()
				w.after(2 * manifestPace)
				if parts, root := w.stored(); len(parts) != 2 || len(root.Unknown) > 0 {
					w.t.Errorf("after the repair, the store has %d partition manifests and the omissions %v", len(parts), root.Unknown)
				}
			})
		})
	}
}

// A restore treats an Iggy partition that the volume's manifest lacks as deleted.
func TestIggyPartitionWithLargeFile(t *testing.T) {
	bubble(t, func(w *world) {
		const dir = "streams/0/topics/0/partitions/0"
		w.tier.Layout = layout.Iggy
		w.do(os.MkdirAll(filepath.Join(w.path, dir, "offsets/consumers"), 0o755))
		log, _, _ := segmenttest.Iggy(0, 2, 5, 1000)
		w.write(logName(dir, 0), log)
		w.write(dir+"/offsets/consumers/1", make([]byte, 1<<20))
		w.write(dir+"/offsets/consumers/2", []byte("12345678"))
		w.write(dir+"/00000000000000000007.anchor", []byte("12345678"))
		w.open()
		stop := w.manifests()
		w.after(2 * manifestPace)

		_, root := w.stored()
		if state := root.Logs[dir]; len(state.Files) != 2 || state.FirstTimestamp == 0 || root.Unknown[dir]["*"].Omitted == "" {
			t.Errorf("the volume's manifest has %+v and the omissions %v", state, root.Unknown)
		}

		// A file that has become unreadable keeps its content, when another one changes.
		w.write(dir+"/00000000000000000007.anchor", make([]byte, 1<<20))
		w.write(dir+"/offsets/consumers/2", []byte("87654321"))
		w.after(2 * manifestPace)
		_, root = w.stored()
		if files := root.Logs[dir].Files; string(files["00000000000000000007.anchor"]) != "12345678" || string(files["offsets/consumers/2"]) != "87654321" {
			t.Errorf("the volume's manifest has %q", files)
		}

		// The next daemon knows that content too, and that of a file which the server has truncated.
		stop()
		w.close()
		w.write(dir+"/offsets/consumers/2", nil)
		w.open()
		w.after(manifestPace)
		w.manifests()()
		if _, next := w.stored(); !maps.EqualFunc(next.Logs[dir].Files, root.Logs[dir].Files, bytes.Equal) {
			t.Errorf("after a restart, the volume's manifest has %q", next.Logs[dir].Files)
		}
	})
}

// A restore after rm -rf needs the broker's identity, and must know that it was a controller.
func TestManifestKeepsRemovedIdentity(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 1)
		w.write(bucket.MetaFile, []byte("node.id=1\n"))
		w.do(os.MkdirAll(filepath.Dir(filepath.Join(w.path, bucket.QuorumFile)), 0o755))
		w.write(bucket.QuorumFile, []byte("{}"))
		w.open()
		stop := w.manifests()
		w.after(2 * manifestPace)

		w.do(os.Remove(filepath.Join(w.path, bucket.QuorumFile)))
		w.do(os.Remove(filepath.Join(w.path, bucket.MetaFile)))
		stop() // writes the manifest once more
		w.close()
		w.open()
		w.after(manifestPace)
		w.manifests()() // and so does the next daemon
		if _, root := w.stored(); string(root.Files[bucket.MetaFile]) != "node.id=1\n" || root.Files[bucket.QuorumFile] == nil {
			t.Errorf("the volume's manifest has %q", root.Files)
		}
	})
}
