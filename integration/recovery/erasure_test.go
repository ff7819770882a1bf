//go:build nightly

package recovery

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/binaries"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/topicreport"
)

// erasure is a cluster whose topics each have a customer's marked value. Only the topic "bystander" keeps it.
type erasure struct {
	*fixture.Site
	cluster *fixture.Cluster
}

func markedValue(topic string) []byte { return []byte("Erika Mustermann in " + topic) }

// TestErasureProcedure follows "Erase records" in docs/operate.md, with the fixed waits shortened to seconds. It
// searches all bytes as soon as `tierfs topics --history` claims the erasure.
func TestErasureProcedure(t *testing.T) {
	t.Parallel()
	binary := fixture.BinaryOf(t, binaries.ShortWaits)
	c := fixture.NewCluster(t, 3, fixture.BackupOptions(fixture.FSStore(t), "own"))
	for _, f := range c.Nodes {
		f.Daemon.SetBinary(binary)
	}
	c.Nodes[0].Must(c.Up(c.Ctx))
	e := erasure{fixture.NewSite(c.Nodes[0], "own"), c}
	topics := []string{"personal-compacted", "personal-trimmed", "personal-deleted"}
	e.fill(topics)

	// Step 1.
	for _, f := range c.Nodes {
		f.ReplaceSetting("[backup]\n", "[[retention.topic]]\nname = \"personal-*\"\nhistory = \"0 s\"\n\n[backup]\nkeep_deleted = \"0 s\"\n")
		f.Tierfs("reload", "--restart", f.View())
	}

	// Step 2.
	e.DeleteTopic("personal-deleted")
	e.MustDo("trim", "topic=personal-trimmed", "offset=4")
	e.MustDo("alter", "topic=personal-compacted", "config.max.compaction.lag.ms=1000")
	for _, topic := range topics[:2] {
		e.MustDo("alter", "topic="+topic, "config.segment.ms=1000")
	}
	e.Eventually("the active segment holds the time back", func() (bool, error) {
		r := e.reportOf("personal-trimmed")
		return r != nil && len(r.Blockers) > 0 && r.Blockers[0].Kind == string(catalog.BelowStart), nil
	})
	tombstone := e.produce("personal-compacted", &kgo.Record{Key: []byte("customer"), Timestamp: time.Now()})
	for _, topic := range topics[:2] {
		e.produce(topic, &kgo.Record{Key: []byte("later"), Value: []byte("x"), Timestamp: tombstone.Timestamp.Add(2 * time.Second)})
	}

	// Step 3.
	for _, f := range c.Nodes {
		awaitCleaned(f, "personal-compacted", tombstone.Offset+1)
		f.Eventually("the broker has dropped the segments", func() (bool, error) {
			left, err := filepath.Glob(filepath.Join(f.View(), "personal-deleted-*"))
			return len(left) == 0 && slices.Equal(basesOf(f, "personal-trimmed"), []int64{4}), err
		})
	}
	dropped := time.Now()

	// Step 4.
	e.EventuallyAfter(time.Minute, "tierfs reports the erasure", func() (bool, error) {
		topics = slices.DeleteFunc(topics, func(topic string) bool {
			if r := e.reportOf(topic); r != nil && !r.Before.After(dropped) {
				return false
			}
			t.Logf("%s is reported as erased after %v", topic, time.Since(dropped))
			if files := e.filesWith(topic); len(files) > 0 {
				t.Errorf("%s is reported as erased, and is in %q", topic, files)
			}
			return true
		})
		return len(topics) == 0, nil
	})

	out := e.Tierfs("cat", "--config", e.Daemon.Config(), "bystander")
	if n := strings.Count(out, "\n"); n != 2 {
		t.Errorf("the store has %d of the other topic's 2 records", n)
	}
	for _, f := range c.Nodes {
		f.Tierfs("check", "--deep", f.View())
	}
	t.Log(e.Tierfs("topics", "--config", e.Daemon.Config(), "--history"))
}

func (e erasure) produce(topic string, r *kgo.Record) *kgo.Record {
	e.T.Helper()
	e.Must(e.ProducerOf(topic).ProduceSync(e.Ctx, r).FirstErr())
	return r
}

// fill puts the marked values into packs that the bystander needs, into evicted segments, into each chunk cache, and
// into the active segments.
func (e erasure) fill(topics []string) {
	all := append(slices.Clone(topics), "bystander")
	for _, topic := range all {
		e.Create(topic, 1, 0, "replication=3")
	}
	e.produceMarked(all)
	for _, topic := range topics {
		for range 2 {
			e.produce(topic, &kgo.Record{Key: []byte("filler"), Value: make([]byte, 600<<10)})
		}
	}
	e.produceMarked(all)

	for _, f := range e.cluster.Nodes {
		for _, topic := range topics {
			f.Eventually("the first segment is evicted", func() (bool, error) {
				_, _ = f.Daemon.Do(f.Ctx, "evict", "--all", "--topic", topic, f.View()) // it fails until Kafka's next checkpoint
				return len(f.Evicted(topic)) > 0, nil
			})
			f.Tierfs("cache", "warm", filepath.Join(f.View(), topic+"-0"))
			f.Eventually("the chunk cache has the value", func() (bool, error) {
				inCache := func(file string) bool { return strings.Contains(file, "/chunks/") }
				return slices.ContainsFunc(searchFiles(f, f.BackingPath(), markedValue(topic)), inCache), nil
			})
		}
	}
	e.MustDo("alter", "topic=personal-compacted", "config.cleanup.policy=compact")
}

// produceMarked has one volume's pack receive the values of all topics, as far as that volume is responsible for them.
func (e erasure) produceMarked(topics []string) {
	for _, f := range e.cluster.Nodes {
		f.Tierfs("pause", f.View())
	}
	ends := map[string]int64{}
	for _, topic := range topics {
		ends[topic] = e.produce(topic, &kgo.Record{Key: []byte("customer"), Value: markedValue(topic)}).Offset + 1
	}
	e.Tierfs("resume", e.View())
	for topic, end := range ends {
		e.Must(e.Store.AwaitRecords(e.Ctx, e.ID, topic, map[int32]int64{0: end}))
	}
	for _, f := range e.cluster.Nodes[1:] {
		f.Tierfs("resume", f.View())
	}
}

// reportOf returns what the command says about the erasure of a topic, or nil if no topic matches.
func (e erasure) reportOf(topic string) *topicreport.Erasure {
	var report topicreport.Report
	r, err := e.Daemon.Run(e.Ctx, "topics", "--config", e.Daemon.Config(), "--history", "--topic", topic, "--json")
	e.Must(err)
	if strings.Contains(r.Stderr, "no topic matches") {
		return nil
	}
	e.Must(json.Unmarshal([]byte(r.Stdout), &report))
	return report.Topics[0].History.Erasure
}

// filesWith searches every object, and the brokers' disks with their chunk caches.
func (e erasure) filesWith(topic string) []string {
	files := searchFiles(e.Node, e.Store.Root, markedValue(topic))
	for _, f := range e.cluster.Nodes {
		files = append(files, searchFiles(f, f.BackingPath(), markedValue(topic))...)
	}
	return files
}

func searchFiles(f *fixture.Node, dir string, value []byte) (files []string) {
	f.Walk(dir, func(path string, entry fs.DirEntry) {
		if !entry.Type().IsRegular() || strings.HasSuffix(path, "index") { // Kafka's sparse index files have no records
			return
		}
		data, err := os.ReadFile(filepath.Join(dir, path))
		if !os.IsNotExist(err) {
			f.Must(err)
		}
		if bytes.Contains(data, value) {
			files = append(files, filepath.Join(dir, path))
		}
	})
	return files
}
