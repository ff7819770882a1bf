//go:build nightly || raced

package tiering

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// lifeTopics are named after what the broker does to them once they are evicted.
var lifeTopics = []string{"shortened", "compacted", "reindexed", "trimmed", "aged"}

// TestBrokersOwnWork checks that the broker can treat evicted segments like any others: delete the
// oldest, compact them, delete them during a read, and rebuild an index. The store must reflect
// each change.
func TestBrokersOwnWork(t *testing.T) {
	t.Parallel()
	f := fixture.NewNode(t, fixture.FSStore(t), rig.Options{
		Binary: fixture.RaceBinary, Settings: "[retention]\ndelete_grace = \"1 s\"\n", Broker: map[string]string{"log.cleaner.backoff.ms": "200"},
	})
	f.MustUp()
	for _, name := range lifeTopics {
		f.MustDo("create", "topic="+name, "partitions=2", "min=1000", "max=5000", "config.segment.bytes=1048576")
		f.MustDo("produce", "topic="+name, "records=5000", "batch=65536")
	}
	f.Evict()
	for _, name := range lifeTopics {
		if n := len(f.Evicted(name)); n < 10 {
			t.Fatalf("%d segments of %s were evicted", n, name)
		}
	}
	f.Must(f.DropPages())
	t.Run("retention", func(t *testing.T) { testRetention(f.In(t)) })
	t.Run("compaction", func(t *testing.T) { testCompaction(f.In(t)) })
	t.Run("delete records", func(t *testing.T) { testDeleteRecords(f.In(t)) })
	t.Run("age", func(t *testing.T) { testAge(f.In(t)) })
	t.Run("held open", func(t *testing.T) { testOpenWhileDeleted(f.In(t)) })
	t.Run("lost index", func(t *testing.T) { testLostIndex(f.In(t)) })
	f.CheckOnline()
}

// testRetention lets the broker delete all but the last few segments. Their objects are deleted,
// and the rest stays readable.
func testRetention(f *fixture.Node) {
	before := f.Evicted("shortened")
	f.MustDo("alter", "topic=shortened", "config.retention.bytes=3145728")
	f.Eventually("the oldest segments go", func() (bool, error) { return len(f.Evicted("shortened")) <= 6, nil })
	f.Eventually("their objects go", func() (bool, error) {
		objects, err := f.Store.Objects("shortened-", ".log")
		return len(objects) == len(f.Evicted("shortened")), err
	})
	r := f.MustDo("consume", "topic=shortened", "from=start")
	f.T.Logf("of %d evicted segments %d are left, consumed %v", len(before), len(f.Evicted("shortened")), r)
	if r.Int("records") == 0 || r.Int("records") >= 5000 {
		f.T.Errorf("consumed %v", r)
	}
}

// testCompaction switches a topic to cleanup.policy=compact. All keys are unique, so the cleaner
// rewrites every evicted segment and keeps all records. The rewritten segments are not tiered, and
// the old objects are deleted.
func testCompaction(f *fixture.Node) {
	before := f.Evicted("compacted")
	f.MustDo("alter", "topic=compacted", "config.cleanup.policy=compact", "config.min.cleanable.dirty.ratio=0.001")
	f.Eventually("the evicted segments are rewritten", func() (bool, error) { return len(f.Evicted("compacted")) == 0, nil })
	f.Eventually("their objects go", func() (bool, error) {
		objects, err := f.Store.Objects("compacted-", ".log")
		return len(objects) == 0, err
	})
	f.Must(f.DropPages())
	r := f.MustDo("consume", "topic=compacted")
	f.T.Logf("%d evicted segments were compacted, consumed %v", len(before), r)
	if r.Int("records") != 5000 {
		f.T.Errorf("consumed %v", r)
	}
}

// testLostIndex removes the indexes of evicted segments while the broker is stopped. The broker
// rebuilds them from the segments.
func testLostIndex(f *fixture.Node) {
	evicted := f.Evicted("reindexed")
	f.Must(f.Broker.Stop())
	f.Must(f.DropPages())
	logs := f.Segments()
	was := map[string]string{}
	for _, path := range evicted[:3] {
		index := filepath.Join(f.View(), strings.TrimSuffix(path, ".log")+".index")
		text, err := os.ReadFile(index)
		f.Must(err)
		f.Must(os.Remove(index))
		was[index] = string(text)
	}
	before := f.Gets()
	f.Must(f.Broker.Start(f.Ctx))
	if f.Gets() == before {
		f.T.Error("the broker rebuilt its indexes without a GET")
	}
	for index, text := range was {
		if info, err := os.Stat(index); err != nil || info.Size() == 0 {
			f.T.Errorf("%s of %d bytes was not rebuilt: %v", index, len(text), err)
		}
	}
	fixture.Unchanged(f.T, fixture.Restrict(logs, f.Remote()), fixture.Restrict(f.Segments(), f.Remote()))
	if now := f.Evicted("reindexed"); !slices.Equal(now, evicted) {
		f.T.Errorf("evicted were %v and are %v", evicted, now)
	}
	f.MustDo("consume", "topic=reindexed")
	f.MustDo("times", "topic=reindexed", fmt.Sprint("count=", 20), "seed=4")
}

// testDeleteRecords has the broker delete the records below an offset (`kafka-delete-records`),
// which deletes the earlier segments and their objects.
func testDeleteRecords(f *fixture.Node) {
	const offset = 1500 // of 2500 in each partition
	before := len(f.Evicted("trimmed"))
	f.MustDo("trim", "topic=trimmed", "offset=1500")
	f.Eventually("the oldest segments go", func() (bool, error) {
		return !slices.ContainsFunc(f.Evicted("trimmed"), func(path string) bool {
			return strings.Contains(path, "/00000000000000000000.") || strings.Contains(path, ".deleted")
		}), nil
	})
	awaitObjectsDeleted(f, "trimmed")
	if n := len(f.Evicted("trimmed")); n == 0 || n >= before {
		f.T.Errorf("of %d evicted segments %d are left", before, n)
	}
	f.Must(f.DropPages())
	if r := f.MustDo("consume", "topic=trimmed", "from=start"); r.Int("records") != 2*(2500-offset) {
		f.T.Errorf("consumed %v", r)
	}
}

// testAge makes all records of a topic exceed its retention time, including those in the active
// segment.
func testAge(f *fixture.Node) {
	f.MustDo("alter", "topic=aged", "config.retention.ms=60000")
	f.Eventually("all evicted segments go", func() (bool, error) { return len(f.Evicted("aged")) == 0, nil })
	awaitObjectsDeleted(f, "aged")
	f.MustDo("alter", "topic=aged", "config.retention.ms=-1")
	f.MustDo("produce", "topic=aged", "records=400")
	if r := f.MustDo("consume", "topic=aged", "from=start"); r.Int("records") < 400 {
		f.T.Errorf("consumed %v", r)
	}
}

// awaitObjectsDeleted waits until the store has as many segments of a topic as are evicted.
func awaitObjectsDeleted(f *fixture.Node, topic string) {
	f.T.Helper()
	f.Eventually("the objects of "+topic+" go", func() (bool, error) {
		objects, err := f.Store.Objects(topic+"-", ".log")
		return len(objects) == len(f.Evicted(topic)), err
	})
}

// testOpenWhileDeleted keeps an evicted and a local segment open while the broker deletes their
// topics. The data stays readable until the last handle is closed. The object and the disk blocks
// are then freed without a restart.
func testOpenWhileDeleted(f *fixture.Node) {
	const name = "00000000000000000000.log"
	want := map[string][]byte{}
	for _, topic := range []string{"open-evicted", "open-local"} {
		f.MustDo("create", "topic="+topic, "config.segment.bytes=1048576")
		f.MustDo("produce", "topic="+topic, "records=3000")
	}
	f.Must(f.Checkpointed(f.Ctx))
	for _, topic := range []string{"open-evicted", "open-local"} {
		data, err := os.ReadFile(filepath.Join(f.View(), topic+"-0", name))
		f.Must(err)
		want[topic] = data
	}
	f.Tierfs("evict", "--all", "--topic", "open-evicted", f.View())
	if len(f.Evicted("open-evicted")) < 2 || len(f.Evicted("open-local")) != 0 {
		f.T.Fatalf("evicted are %v", f.Remote())
	}
	f.Must(f.DropPages())
	open := map[string]*os.File{}
	for topic := range want {
		file, err := os.Open(filepath.Join(f.View(), topic+"-0", name))
		f.Must(err)
		defer file.Close() // may already be closed
		open[topic] = file
		f.MustDo("delete", "topic="+topic)
	}
	f.Eventually("the topics are deleted", func() (bool, error) { return len(segmentsLike(f, "open")) == 0, nil })
	f.Eventually("the other objects go", func() (bool, error) {
		objects, err := f.Store.Objects("/open-", ".log")
		return len(objects) == 1, err
	})
	f.Eventually("tierfs keeps only the deleted segment that is open", func() (bool, error) {
		return len(f.Unlinked()) == 1, nil
	})
	for topic, file := range open {
		got, err := io.ReadAll(io.NewSectionReader(file, 0, 1<<30))
		if err != nil || !bytes.Equal(got, want[topic]) {
			f.T.Errorf("%s: %d bytes of %d, %v", topic, len(got), len(want[topic]), err)
		}
		f.Must(file.Close())
	}
	f.Eventually("the last object goes", func() (bool, error) {
		objects, err := f.Store.Objects("/open-", "")
		return len(objects) == 0, err
	})
	f.Eventually("the blocks are free", func() (bool, error) { return len(f.Unlinked()) == 0, nil })
}

// segmentsLike are the segments of a topic, by whatever name their directory has by now.
func segmentsLike(f *fixture.Node, topic string) (found []string) {
	f.T.Helper()
	f.Walk(f.View(), func(path string, e fs.DirEntry) {
		if strings.HasPrefix(path, topic+"-") && !e.IsDir() {
			found = append(found, path)
		}
	})
	return found
}
