//go:build nightly

package tiering

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// ordinary is a tiered topic that serves as the control.
const ordinary = "ordinary"

// TestNeverTiered creates sealed segments wherever the broker reads, rewrites or moves them itself:
// in internal topics, the cluster metadata, a compacted topic, and transient directories. None of
// them may be uploaded or evicted.
func TestNeverTiered(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	f := fixture.NewNode(t, fixture.FSStore(t), rig.Options{
		Root: root, Binary: fixture.RaceBinary, Settings: "[retention]\ndelete_grace = \"1 s\"\n",
		Broker: map[string]string{
			// The metadata log is on the mount, as it is by default.
			"metadata.log.dir":              filepath.Join(root, "data"),
			"metadata.log.segment.ms":       "1000",
			"metadata.max.idle.interval.ms": "200",
			"log.cleaner.backoff.ms":        "200",
			"log.segment.delete.delay.ms":   "10000", // of deleted topics
		},
	})
	f.MustUp()
	for _, topic := range []string{ordinary, "removed"} {
		f.MustDo("create", "topic="+topic, "min=1000", "max=5000", "config.segment.bytes=1048576")
	}
	f.MustDo("create", "topic=kv", "min=1000", "max=5000", "config.segment.bytes=1048576",
		"config.cleanup.policy=compact", "config.min.cleanable.dirty.ratio=0.001", "config.file.delete.delay.ms=1000")
	f.MustDo("create", "topic=txn")
	f.MustDo("produce", "topic="+ordinary, "records=1200")
	f.MustDo("produce", "topic=kv", "records=1200")
	t.Run("internal topics", func(t *testing.T) { testInternalTopics(f.In(t)) })
	t.Run("a compacted topic", func(t *testing.T) { testCompactedTopic(f.In(t)) })
	t.Run("a deleted topic", func(t *testing.T) { testDeletedDirectory(f.In(t)) })
	t.Run("a stray directory", func(t *testing.T) { testStrayDirectory(f.In(t)) })
	f.CheckOnline()
	f.MustDo("consume", "topic="+ordinary)
	f.MustDo("consume", "topic=kv")
}

// checkNeverTiered evicts all eligible segments, and checks that the matching directories have
// sealed segments with neither a marker nor an upload. The ordinary topic is the control.
func checkNeverTiered(f *fixture.Node, pattern string) {
	f.T.Helper()
	f.Evict()
	match := regexp.MustCompile(pattern)
	logs := map[string]int{}
	f.Walk(f.BackingPath(), func(path string, e fs.DirEntry) {
		dir, name := filepath.Split(path)
		if dir = strings.TrimSuffix(dir, "/"); !match.MatchString(dir) {
			return
		}
		if strings.HasSuffix(name, ".remote") || strings.HasSuffix(name, ".uploaded") {
			f.T.Errorf("%s is marked", path)
		}
		if strings.Contains(name, ".log") {
			logs[dir]++
		}
	})
	for dir, n := range logs {
		if n < 2 {
			f.T.Errorf("%s has %d segments: none is sealed", dir, n)
		}
	}
	if len(logs) == 0 {
		f.T.Errorf("there is no directory %s", pattern)
	}
	objects, err := f.Store.Objects("/", "")
	f.Must(err)
	tiered := 0
	for key := range objects {
		m := uploadKey.FindStringSubmatch(key)
		switch {
		case m == nil:
		case match.MatchString(m[2]):
			f.T.Errorf("%s is in the store", key)
		case m[2] == ordinary+"-0":
			tiered++
		}
	}
	if tiered == 0 || len(f.Evicted(ordinary)) == 0 {
		f.T.Errorf("nothing of an ordinary topic is tiered either: %v", objects)
	}
}

// testInternalTopics makes the broker's own topics roll, by commits and transactions, and the
// metadata by itself.
func testInternalTopics(f *fixture.Node) {
	work := func() {
		f.MustDo("commit", "group=g", "topic="+ordinary, "offset=5")
		f.MustDo("produce", "topic=txn", "records=40", "mode=txn", "txn=10")
	}
	work()
	for _, topic := range []string{"__consumer_offsets", "__transaction_state"} {
		f.MustDo("alter", "topic="+topic, "config.segment.ms=50")
	}
	for _, dir := range []string{"__consumer_offsets-0", "__transaction_state-0", "__cluster_metadata-0"} {
		f.Eventually(dir+" has sealed segments", func() (bool, error) {
			logs, err := filepath.Glob(filepath.Join(f.View(), dir, "*.log"))
			if len(logs) < 3 && err == nil {
				work()
			}
			return len(logs) >= 3, err
		})
	}
	checkNeverTiered(f, "^__")
}

// testCompactedTopic waits for the log cleaner. Segments may have been uploaded before the cleaner
// ran, but the rewritten segments must not be.
func testCompactedTopic(f *fixture.Node) {
	cleaned := func() (bool, error) {
		text, err := os.ReadFile(filepath.Join(f.View(), "cleaner-offset-checkpoint"))
		if os.IsNotExist(err) {
			return false, nil
		}
		return strings.Contains(string(text), "kv 0 "), err
	}
	f.Eventually("the topic is compacted", cleaned)
	f.Eventually("its objects go", func() (bool, error) {
		objects, err := f.Store.Objects("/kv-0/", "")
		return len(objects) == 0, err
	})
	f.MustDo("produce", "topic=kv", "records=1200")
	checkNeverTiered(f, "^kv-")
}

// testDeletedDirectory deletes a topic before any of its segments can be uploaded.
func testDeletedDirectory(f *fixture.Node) {
	f.Tierfs("pause", f.View())
	f.MustDo("produce", "topic=removed", "records=1200")
	f.MustDo("delete", "topic=removed")
	f.Eventually("its directory is renamed", func() (bool, error) {
		dirs, err := filepath.Glob(filepath.Join(f.View(), "removed-0.*-delete"))
		return len(dirs) == 1, err
	})
	f.Tierfs("resume", f.View())
	checkNeverTiered(f, `^removed-0`)
}

// testStrayDirectory gives the broker, when it starts, a replica of a topic that the cluster does
// not know.
func testStrayDirectory(f *fixture.Node) {
	f.Must(f.Broker.Stop())
	f.Tierfs("pause", f.View())
	copyReplica(f, "ghost-0")
	f.Must(f.Broker.Start(f.Ctx))
	f.Eventually("its directory is renamed", func() (bool, error) {
		dirs, err := filepath.Glob(filepath.Join(f.View(), "ghost-0.*-stray"))
		return len(dirs) == 1, err
	})
	f.Tierfs("resume", f.View())
	checkNeverTiered(f, `^ghost-0`)
}

// copyReplica makes a replica that looks like that of the compacted topic, through the mount; its
// topic is another.
func copyReplica(f *fixture.Node, name string) {
	f.T.Helper()
	from, to := filepath.Join(f.View(), "kv-0"), filepath.Join(f.View(), name)
	f.Must(os.Mkdir(to, 0o755))
	entries, err := os.ReadDir(from)
	f.Must(err)
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".deleted") {
			continue
		}
		data, err := os.ReadFile(filepath.Join(from, e.Name()))
		f.Must(err)
		if e.Name() == "partition.metadata" {
			data = fmt.Appendf(nil, "version: 0\ntopic_id: %s", "dGllcmZzLWdob3N0LTAwMQ")
		}
		f.Must(os.WriteFile(filepath.Join(to, e.Name()), data, 0o644))
	}
}
