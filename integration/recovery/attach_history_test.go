//go:build nightly

package recovery

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
)

const (
	mishapGroup = "billing"
	mishapKeys  = 100
	// mishapRecords fill two segments and a half.
	mishapRecords = 1800
	// lateUnlink gives a slow machine the time to read the files that the broker has removed.
	lateUnlink = "config.file.delete.delay.ms=600000"
	// retentionBefore is the retention.ms of all topics before the mistakes.
	retentionBefore = "604800000"
)

// mishapTopic is a topic that loses records.
type mishapTopic struct {
	*ledger.Ledger
	then    *ledger.Ledger // the records at the time of --at
	offsets ledger.Offsets // at that time
}

// mishaps is a cluster in which each topic loses records in another way:
//
//	typo     retention.ms deletes evicted segments and the active one
//	unsaved  retention.ms deletes records that no backup round has seen
//	trimmed  DeleteRecords moves the log start within the active segment
//	mistake  cleanup.policy=compact is set on a topic whose keys repeat
//	cleaned  a compacted topic is cleaned again
//	erased   like typo, but with history = "0 s"
type mishaps struct {
	*fixture.Site
	cluster    *fixture.Cluster
	topics     map[string]*mishapTopic
	at         time.Time // before the mistakes
	referenced []string  // the uploads that were in use at that time
}

// TestHistoryUndoesMistakes brings back what three brokers have removed, from an encrypted store.
func TestHistoryUndoesMistakes(t *testing.T) {
	t.Parallel()
	store := fixture.FSStore(t)
	store.Identity = fixture.NewIdentity(t).File
	o := fixture.BackupOptions(store, "own")
	o.Store.Settings = fixture.WithEncoding(store.Settings, fixture.Encoding{Identity: store.Identity})
	o.Settings += fixture.PromptManifests + "[[retention.topic]]\nname = \"erased\"\nhistory = \"0 s\"\n"
	c := fixture.NewCluster(t, 3, o)
	c.Nodes[0].Must(c.Up(c.Ctx))
	m := &mishaps{Site: fixture.NewSite(c.Nodes[0], "own"), cluster: c, topics: map[string]*mishapTopic{}}
	m.fill()
	m.markTime()
	m.makeMistakes()
	m.awaitRemovals()

	t.Run("cat", func(t *testing.T) { m.in(t).checkCat() })
	t.Run("at", func(t *testing.T) { m.in(t).checkAt() })
	t.Run("include-removed", func(t *testing.T) { m.in(t).checkIncludeRemoved() })
	t.Run("plain", func(t *testing.T) { m.in(t).checkPlain() })
	t.Run("erased", func(t *testing.T) { m.in(t).checkErased() })
}

func (m mishaps) in(t *testing.T) *mishaps {
	m.Site = new(*m.Site)
	m.Node = m.Node.In(t)
	return &m
}

// kept returns the names of the topics that have a history.
func (m *mishaps) kept() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.topics)), func(name string) bool { return name == "erased" })
}

func (m *mishaps) create(name string, l *ledger.Ledger, records int, settings ...string) {
	m.Create(name, l.Partitions(), 0, append(settings, "replication=3", "config.retention.ms="+retentionBefore)...)
	m.topics[name] = &mishapTopic{Ledger: l}
	m.write(name, records)
}

func (m *mishaps) write(name string, records int) {
	m.Write(name, m.topics[name].Ledger, name == "typo", records)
}

func (m *mishaps) fill() {
	m.create("typo", ledger.New(2, 0), 2*mishapRecords)
	m.create("unsaved", ledger.New(1, 0), 60, lateUnlink)
	m.create("trimmed", ledger.New(1, 0), 300)
	m.create("mistake", ledger.New(1, mishapKeys), mishapRecords)
	m.create("cleaned", ledger.New(1, mishapKeys), mishapRecords, lateUnlink, "config.cleanup.policy=compact")
	m.create("erased", ledger.New(1, 0), mishapRecords)
	m.MustDo("trim", "topic=trimmed", "offset=7")
	m.awaitCleaned("cleaned")
	m.cluster.Evict()
	for _, name := range []string{"typo", "mistake", "erased"} {
		if len(m.Evicted(name)) == 0 {
			m.T.Fatalf("%s has no evicted segment", name)
		}
	}
}

// awaitCleaned waits until each replica of a topic is compacted up to its active segment.
func (m *mishaps) awaitCleaned(name string) {
	for _, f := range m.cluster.Nodes {
		awaitCleaned(f, name, slices.Max(basesOf(f, name)))
	}
}

// commit gives the group the same offset in all partitions.
func (m *mishaps) commit(offset int64) {
	offsets := kadm.Offsets{}
	for name, topic := range m.topics {
		for partition := range topic.Partitions() {
			offsets.AddOffset(name, partition, offset, -1)
		}
	}
	m.Eventually("the commit", func() (bool, error) { return m.Admin.CommitAllOffsets(m.Ctx, mishapGroup, offsets) == nil, nil })
}

// markTime sets the time to which --at returns.
func (m *mishaps) markTime() {
	m.commit(20)
	for name, topic := range m.topics {
		m.BackedUp(name, topic.Ledger)
		topic.offsets = m.Offsets(name, topic.Ledger)
		topic.then = topic.Fork(topic.offsets.End)
	}
	m.AwaitNewPoint()
	m.at = time.Now()
	for _, name := range []string{"typo", "mistake"} {
		m.Eventually("an upload of "+name+" has a reference", func() (bool, error) {
			return len(m.uploads(name, ".ref")) > 0, nil
		})
		m.referenced = append(m.referenced, m.uploads(name, ".ref")...)
	}
}

func (m *mishaps) makeMistakes() {
	m.commit(40)
	m.write("typo", 120)
	m.write("cleaned", mishapRecords)
	m.write("mistake", 60)
	m.MustDo("alter", "topic=mistake", "config.cleanup.policy=compact")
	m.BackedUp("typo", m.topics["typo"].Ledger)
	m.empty("typo")
	m.MustDo("alter", "topic=typo", "config.retention.ms=-1")

	for _, f := range m.cluster.Nodes {
		f.Tierfs("pause", f.View())
	}
	m.write("unsaved", mishapRecords/2)
	m.write("trimmed", 60)
	m.MustDo("trim", "topic=trimmed", "offset=333")
	m.empty("unsaved")
	for _, f := range m.cluster.Nodes {
		f.Tierfs("resume", f.View())
	}
	m.write("typo", 60)
	m.awaitCleaned("mistake")
	m.awaitCleaned("cleaned")
	m.empty("erased")
}

// empty lowers a topic's retention, and waits until all replicas have removed all records.
func (m *mishaps) empty(name string) {
	m.MustDo("alter", "topic="+name, "config.retention.ms=604")
	for partition, end := range m.Offsets(name, m.topics[name].Ledger).End {
		for _, f := range m.cluster.Nodes {
			f.Eventually("retention has emptied "+name, func() (bool, error) {
				return slices.Equal(baseOffsets(f, filepath.Join(f.View(), fmt.Sprint(name, "-", partition))), []int64{end}), nil
			})
		}
	}
}

// awaitRemovals waits until only the history keeps the removed records in the store. A shared object
// without references is marked as doomed, and deleted ten minutes later.
func (m *mishaps) awaitRemovals() {
	for _, f := range m.cluster.Nodes {
		f.Eventually("the broker has unlinked the removed segments", func() (bool, error) {
			var left []string
			for _, name := range []string{"typo", "mistake", "erased"} {
				files, err := filepath.Glob(filepath.Join(f.View(), name+"-*", "*.deleted"))
				f.Must(err)
				left = append(left, files...)
			}
			return len(left) == 0, nil
		})
	}
	m.Eventually("the objects of the topic without a history are released", func() (bool, error) {
		count := func(suffix string) int { return len(m.uploads("erased", suffix)) }
		return count(".ref") == 0 && count(".doomed") >= count(".log"), nil
	})
	m.AwaitNewPoint()
	// A later upload is abandoned if Kafka removes its segment meanwhile. The tail has those records.
	for _, upload := range slices.Concat(m.uploads("typo", ".doomed"), m.uploads("mistake", ".doomed")) {
		if slices.Contains(m.referenced, upload) {
			m.T.Errorf("%s is pending deletion", upload)
		}
	}
}

// uploads returns the upload of each of a topic's objects that has a suffix.
func (m *mishaps) uploads(name, suffix string) (uploads []string) {
	objects, err := m.Store.Objects("/"+name+"-", suffix)
	m.Must(err)
	for key := range objects {
		upload, _, _ := strings.Cut(key, ".")
		uploads = append(uploads, upload)
	}
	return uploads
}

// cat returns the checksums of the values that `tierfs cat` prints.
func (m *mishaps) cat(args ...string) map[ledger.Position]string {
	m.T.Helper()
	got := map[ledger.Position]string{}
	for line := range strings.Lines(m.Tierfs(append([]string{"cat", "--config", m.Daemon.Config()}, args...)...)) {
		var r struct {
			ledger.Position
			Value []byte `json:"value_base64"`
		}
		m.Must(json.Unmarshal([]byte(line), &r))
		got[r.Position] = fmt.Sprintf("%x", sha256.Sum256(r.Value))
	}
	return got
}

// isCompacted reports whether the cleaner has removed records of a topic.
func isCompacted(name string) bool { return name == "mistake" || name == "cleaned" }

// maxCompacted is the most records that remain of a compacted topic: its keys, and an active segment.
const maxCompacted = mishapKeys + mishapRecords/2

func (m *mishaps) checkCat() {
	for name, topic := range m.topics {
		all := topic.Checksums()
		starts := m.Offsets(name, topic.Ledger).Start
		live := maps.Clone(all)
		maps.DeleteFunc(live, func(p ledger.Position, _ string) bool { return p.Offset < starts[p.Partition] })
		m.Eventually("cat prints no removed record of "+name, func() (bool, error) {
			got := m.cat(name)
			return (isCompacted(name) && len(got) <= maxCompacted) || maps.Equal(got, live), nil
		})
		if name == "erased" {
			all = live
		}
		if got := m.cat("--include-removed", name); !maps.Equal(got, all) {
			m.T.Errorf("the %d records of cat --include-removed %s are not the expected %d", len(got), name, len(all))
		}
	}
}

// attachArgs returns the arguments that attach topics with a suffix to their names.
func (m *mishaps) attachArgs(names []string, suffix string, flags ...string) []string {
	args := m.AttachArgs(m.Store, "own", append(flags, "--config", m.Daemon.Config())...)
	for _, name := range names {
		args = append(args, "--topic", name, "--rename", name+"="+name+suffix)
	}
	for _, f := range m.cluster.Nodes {
		args = append(args, f.View())
	}
	return args
}

// checkCopy compares an attached topic with a ledger, and returns its number of records.
func (m *mishaps) checkCopy(name string, l *ledger.Ledger, want ledger.Offsets) int {
	m.T.Helper()
	if got := m.Offsets(name, l); !maps.Equal(got.Start, want.Start) || !maps.Equal(got.End, want.End) {
		m.T.Errorf("%s has the offsets %+v; want %+v", name, got, want)
	}
	records, err := l.Fork(want.End).Verify(m.Ctx, m.Topic(name))
	if err != nil {
		m.T.Error(err)
	}
	return records
}

func (m *mishaps) checkAt() {
	m.T.Log(m.Tierfs(m.attachArgs(m.kept(), ".then", "--at", m.at.Format(time.RFC3339Nano))...))
	committed, err := m.Admin.FetchOffsets(m.Ctx, mishapGroup)
	m.Must(err)
	for _, name := range m.kept() {
		topic := m.topics[name]
		attached := name + ".then"
		if records := m.checkCopy(attached, topic.then, topic.offsets); name == "mistake" && records != mishapRecords {
			m.T.Errorf("%s has %d records", attached, records)
		}
		policy, retention := m.Setting(attached, "cleanup.policy"), m.Setting(attached, "retention.ms")
		if policy == "compact" != (name == "cleaned") || retention != retentionBefore {
			m.T.Errorf("%s has cleanup.policy=%s and retention.ms=%s", attached, policy, retention)
		}
		for partition := range topic.Partitions() {
			if o, _ := committed.Lookup(attached, partition); o.At != 20 {
				m.T.Errorf("the group resumes %s-%d at offset %d", attached, partition, o.At)
			}
		}
	}
}

func (m *mishaps) checkIncludeRemoved() {
	args := m.attachArgs(m.kept(), ".all", "--include-removed", "--topic-config", "cleanup.policy=delete")
	if _, err := m.Daemon.Do(m.Ctx, append(args, "--dry-run")...); err == nil || !strings.Contains(err.Error(), "unsaved.all: with retention.ms=604,") {
		m.T.Errorf("attach with the wrong retention: %v", err)
	}
	m.T.Log(m.Tierfs(append(args, "--topic-config", "retention.ms=-1")...))
	for _, name := range m.kept() {
		topic := m.topics[name]
		want := m.Offsets(name, topic.Ledger)
		for partition := range want.Start {
			want.Start[partition] = 0
		}
		if records, written := m.checkCopy(name+".all", topic.Ledger, want), len(topic.Checksums()); records != written {
			m.T.Errorf("%s.all has %d of %d records", name, records, written)
		}
	}
}

func (m *mishaps) checkPlain() {
	// The attached topics are not compacted, so that they show what the store has supplied.
	m.T.Log(m.Tierfs(m.attachArgs(slices.Collect(maps.Keys(m.topics)), ".now", "--topic-config", "cleanup.policy=delete")...))
	for name, topic := range m.topics {
		if records := m.checkCopy(name+".now", topic.Ledger, m.Offsets(name, topic.Ledger)); records > maxCompacted {
			m.T.Errorf("%s.now has %d records", name, records)
		}
	}
}

func (m *mishaps) checkErased() {
	_, err := m.Daemon.Do(m.Ctx, m.attachArgs([]string{"erased"}, ".then", "--at", m.at.Format(time.RFC3339Nano))...)
	m.T.Log(err)
	if err == nil || !strings.Contains(err.Error(), "their backup.history is over") {
		m.T.Error("attach --at does not report the records of a topic without a history as missing")
	}
}
