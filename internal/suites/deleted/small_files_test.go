//go:build ci

package deleted

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/alert"
)

const (
	topicFile = partition + "/" + bucket.TopicFile
	epochFile = partition + "/" + bucket.LeaderEpochFile
)

// accidents returns the ways in which a shell damages the file at a path.
func accidents() map[string]func(path string, content []byte) error {
	write := func(path string, content []byte) error { return os.WriteFile(path, content, 0o644) }
	return map[string]func(string, []byte) error{
		"emptied":   func(path string, _ []byte) error { return os.Truncate(path, 0) },
		"shortened": func(path string, b []byte) error { return os.Truncate(path, int64(len(b)-2)) },
		"halved":    func(path string, b []byte) error { return os.Truncate(path, int64(len(b)/2)) },
		"garbage":   func(path string, _ []byte) error { return write(path, []byte("\x00\xffgarbage=1\n")) },
		"appended":  func(path string, b []byte) error { return write(path, append(b, "garbage\n"...)) },
		"chmod":     func(path string, _ []byte) error { return os.Chmod(path, 0) },
		"symlink": func(path string, _ []byte) error {
			if err := os.Remove(path); err != nil {
				return err
			}
			return os.Symlink("elsewhere", path)
		},
	}
}

func (b *broker) read(path string) []byte {
	b.t.Helper()
	content, err := os.ReadFile(filepath.Join(b.Dir, path))
	b.must(err)
	return content
}

// storedFiles returns the content of a small file in each manifest that has it.
func (b *broker) storedFiles(path string) (all [][]byte) {
	b.t.Helper()
	key := bucket.VolumeManifestKey(prefix, b.name)
	volume, err := bucket.ReadManifest[bucket.VolumeManifest](b.t.Context(), bucket.Plain(b.store), objstore.Info{Key: key})
	b.must(err)
	name, ofPartition := strings.CutPrefix(path, partition+"/")
	if !ofPartition {
		return [][]byte{volume.Files[name]}
	}

	all = append(all, volume.Logs[partition].Files[name])
	for _, key := range b.keys("/manifest-") {
		m, err := bucket.ReadManifest[bucket.Manifest](b.t.Context(), bucket.Plain(b.store), objstore.Info{Key: key})
		b.must(err)
		all = append(all, m.Files[name])
	}
	return all
}

// wantStored checks that all manifests have the intact content of a file.
func (b *broker) wantStored(path string, intact []byte) {
	b.t.Helper()
	for _, stored := range b.storedFiles(path) {
		if !bytes.Equal(stored, intact) {
			b.t.Errorf("a manifest has %q as %s, want %q", stored, path, intact)
		}
	}
}

// wantContinued checks that the backup still takes new segments and records of the old topic.
func (b *broker) wantContinued() {
	b.t.Helper()
	b.produce(50)
	b.roll()
	b.produce(55)
	b.after(b.keep + settle)
	b.wantLogs("0-55", "0-55")
	b.want("old exists 0-50")

	for _, key := range b.keys(bucket.LogSuffix) {
		info, err := b.store.Head(b.t.Context(), key)
		b.must(err)
		if id := info.Metadata[layout.TopicIDKey]; strings.HasSuffix(key, bucket.LogSuffix) && id != oldID {
			b.t.Errorf("%s has the topic id %q", key, id)
		}
	}
	if indexes := b.keys("/tail-"); len(indexes) != 1 {
		b.t.Errorf("the tail indexes are %q", indexes)
	}
}

func (b *broker) alerts() (conditions []string) {
	for _, a := range alert.Active(b.log) {
		conditions = append(conditions, a.Condition)
	}
	return conditions
}

func TestDamagedSmallFile(t *testing.T) {
	for _, path := range []string{topicFile, epochFile, bucket.MetaFile, bucket.LogStartFile} {
		for _, name := range slices.Sorted(maps.Keys(accidents())) {
			for _, mounted := range []bool{true, false} {
				t.Run(fmt.Sprintf("%s/%s/mounted=%t", filepath.Base(path), name, mounted), func(t *testing.T) {
					bubble(t, mounted, func(t *testing.T, w *world) {
						b := w.keeping("a", 1, withTails, func(b *broker) { b.checkpoint(bucket.LogStartFile, 0) })
						b.produce(45)
						w.after(settle)
						w.must(os.Chown(filepath.Join(b.Dir, partition), 1234, 1234)) // root could read any mode
						intact := b.read(path)

						if !mounted {
							b.unmount()
						}
						w.must(accidents()[name](filepath.Join(b.Dir, path), bytes.Clone(intact)))
						if !mounted {
							b.mount()
						}

						w.after(settle)
						b.wantContinued()
						b.remount()
						w.after(settle)
						w.wantLogs("0-55", "0-55")
						b.wantStored(path, intact)
					})
				})
			}
		}
	}
}

// replaceFile renames a new file with a suffix over a path.
func (b *broker) replaceFile(path, suffix, content string) {
	b.t.Helper()
	b.write(path+suffix, content)
	name := filepath.Base(path)
	b.In(filepath.Dir(path), func(d volume.Dir) { b.must(b.volume.Namespace.Rename(d, name+suffix, d, name, 0)) })
}

// Only Kafka's own rename changes the topic id or the cluster id of a mounted directory.
func TestFileOfAnotherDirectory(t *testing.T) {
	for path, other := range map[string]string{
		topicFile:       "version: 0\ntopic_id: " + newID,
		bucket.MetaFile: "version=1\ncluster.id=other\nnode.id=1\n",
	} {
		t.Run(filepath.Base(path), func(t *testing.T) {
			bubble(t, true, func(t *testing.T, w *world) {
				b := w.keeping("a", 1, withTails)
				intact := b.read(path)
				b.replaceFile(path, ".copy", other)
				w.after(settle)
				b.wantContinued()
				b.wantStored(path, intact)
				if len(b.alerts()) != 1 {
					t.Errorf("the alerts are %q", b.alerts())
				}

				b.replaceFile(path, ".tmp", other)
				b.unmount()
				b.wantStored(path, []byte(other))
				if len(b.alerts()) > 0 {
					t.Errorf("the alerts %q remain", b.alerts())
				}
			})
		})
	}
}

// The incarnation of the uploads shows that the directory is still the same.
func TestTopicIDChangedWhileUnmounted(t *testing.T) {
	eachMode(t, func(t *testing.T, w *world) {
		b := w.keeping("a", 1, withTails)
		b.unmount()
		b.write(topicFile, "version: 0\ntopic_id: "+newID)
		b.mount()
		w.after(settle)
		b.wantContinued()
	})
}

// Without uploads, the directory may as well be that of a new topic. The old one is kept.
func TestTopicIDOfTailChangedWhileUnmounted(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		w.refuseSegments()
		b := w.keeping("a", 1, withTails)
		b.unmount()
		b.write(topicFile, "version: 0\ntopic_id: "+newID)
		b.mount()
		w.after(period / 2)
		if got := ranges(w.read(false)); got != "0-40" || len(w.keys("/deleted-")) != 1 {
			t.Errorf("the log is %q, and the final manifests are %q", got, w.keys("/deleted-"))
		}
	})
}

// Kafka has created the directory of a new topic, and has not written its id yet.
func TestNewDirectoryInheritsNoTopicID(t *testing.T) {
	bubble(t, true, func(t *testing.T, w *world) {
		b := w.keeping("a", 1)
		b.remove()
		b.kill()
		b.fill(newID, 0, 0)
		w.must(os.Remove(filepath.Join(b.Dir, topicFile)))
		b.mount()
		w.after(settle)
		if stored := b.storedFiles(topicFile)[0]; stored != nil {
			t.Errorf("the volume's manifest has %q", stored)
		}
	})
}

// The damage follows a leader change before any manifest has that.
func TestEpochsDamagedAfterLeaderChange(t *testing.T) {
	bubble(t, false, func(t *testing.T, w *world) {
		b := w.keeping("a", 1, withTails)
		b.replaceEpochs("0 0,3 40")
		intact := b.read(epochFile)
		b.write(epochFile, "")
		w.after(settle)
		b.wantStored(epochFile, intact)
	})
}

// Retention trims the only entries that show a clean leader change, after partition.metadata is gone.
func TestLeaderChangeWithoutTopicFile(t *testing.T) {
	bubble(t, false, func(t *testing.T, w *world) {
		a := w.keeping("a", 1, func(b *broker) { b.keep = 2 * settle })
		a.rm(topicFile)
		a.serve()
		a.replaceEpochs("0 0,3 40", "3 40")
		a.renameSegments("", ".deleted", 0, 10, 20, 30)
		a.unlinkSegments(0, 10, 20, 30)
		a.produceIn(3, 50)
		a.roll()
		w.after(3 * settle)

		l, err := w.catalog().OpenLog(t.Context(), catalog.ReadQuery{Partition: catalog.Partition{Name: partition}, IncludeRemoved: true})
		w.must(err)
		if l.Start != 0 || l.End() != 50 || len(l.Findings()) > 0 {
			t.Errorf("the log has %d to %d, with %v", l.Start, l.End(), l.Findings())
		}
	})
}
