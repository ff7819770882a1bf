//go:build nightly

package cluster

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
)

// ownChangesSettings follow the table [backup]. The topics that elections and log recovery truncate
// have a history.
const ownChangesSettings = `keep_deleted = "0 s"
[[retention.topic]]
name = "uploaded"
local_retention_size = "1 GiB"
[[retention.topic]]
name = "expired"
history = "0 s"
[[retention.topic]]
name = "cleaned"
history = "0 s"
evict_compacted = true
` + fixture.PromptManifests

// TestBrokersOwnChangesAreNoDamage has Kafka end uploaded and evicted segments in each of its ways.
// No mount may report damage at any time, and the store must lose the objects of those segments. Only
// those whose records an election has discarded stay, in the history.
func TestBrokersOwnChangesAreNoDamage(t *testing.T) {
	t.Parallel()
	o := fixture.BackupOptions(fixture.FSStore(t), "own")
	o.Store.Env = append(o.Store.Env, "TIERFS_STORE_SHARE=off") // shared objects take 20 minutes to be deleted
	o.Settings += ownChangesSettings
	o.Controller = map[string]string{"unclean.leader.election.interval.ms": "1000"}
	c := fixture.NewCluster(t, 3, o)
	c.Nodes[0].Must(c.Up(c.Ctx))

	// The stages stop brokers, and not every broker has the topic of every rule. Retention and the
	// election discard committed records, and the warning of that remains.
	ordinary := []string{"broker-down", "rule-idle"}
	lost := append([]string{"records-lost"}, ordinary...)
	for _, stage := range []struct {
		name    string
		run     func(*fixture.Cluster, *fixture.Site)
		allowed []string // problems
	}{
		{"cleaner", compactEvicted, ordinary},
		{"move", moveEvicted, ordinary},
		{"log recovery", recoverTornTail, ordinary},
		{"election", truncateAfterElection, lost},
		{"retention", expireEvicted, lost},
	} {
		t.Run(stage.name, func(t *testing.T) {
			c := c.In(t)
			for _, f := range c.Nodes {
				f.ForbidProblems(stage.allowed...)
			}
			stage.run(c, fixture.NewSite(c.Nodes[2], "own"))
			c.AwaitInSync()
			for _, f := range c.Nodes {
				f.Tierfs("check", "--deep", f.View())
			}
		})
	}
}

// uploadsOf waits until a node has uploaded a topic's sealed segments, and returns their keys. The store
// may have the keys in history in addition.
func uploadsOf(f *fixture.Node, topic string, history ...string) []string {
	f.T.Helper()
	dir := f.VolumeKey() + topic + "-0/"
	var keys []string
	f.Eventually("the sealed segments of "+topic+" are uploaded", func() (bool, error) {
		objects, err := f.Store.Objects(dir, ".log")
		maps.DeleteFunc(objects, func(key string, _ int64) bool { return slices.Contains(history, key) })
		keys = slices.Sorted(maps.Keys(objects))
		return len(keys) == len(fixture.Sealed(fixture.WithPrefix(f.Segments(), topic+"-0/"))), err
	})
	return keys
}

// evictedUploads returns the keys of a topic's uploads on some nodes, after their eviction.
func evictedUploads(nodes []*fixture.Node, topic string) (keys []string) {
	for _, f := range nodes {
		own := uploadsOf(f, topic)
		f.Eventually(topic+" is evicted", func() (bool, error) { return len(f.Evicted(topic)) == len(own), nil })
		keys = append(keys, own...)
	}
	return keys
}

// awaitDeleted waits until the store has none of these uploads.
func awaitDeleted(f *fixture.Node, keys []string) {
	f.T.Helper()
	if len(keys) < 2 {
		f.T.Fatalf("the scenario has ended only the uploads %q", keys)
	}
	f.Eventually(fmt.Sprintf("the store has none of %q", keys), func() (bool, error) {
		sizes, err := f.Store.Objects("", ".log")
		return !slices.ContainsFunc(keys, func(key string) bool { return sizes[key] > 0 }), err
	})
}

func expireEvicted(c *fixture.Cluster, s *fixture.Site) {
	s.Write("expired", s.Create("expired", 1, 0, "replication=3"), false, 2400)
	c.AwaitInSync()
	keys := evictedUploads(c.Nodes, "expired")
	c.MustDo("alter", "topic=expired", "config.retention.ms=1")
	awaitDeleted(s.Node, keys)
}

func compactEvicted(c *fixture.Cluster, s *fixture.Site) {
	l := s.Create("cleaned", 1, 300, "replication=3", "config.min.compaction.lag.ms=3600000")
	s.Write("cleaned", l, false, 2400)
	c.AwaitInSync()
	keys := evictedUploads(c.Nodes, "cleaned")
	c.MustDo("alter", "topic=cleaned", "config.min.compaction.lag.ms=0")
	awaitDeleted(s.Node, keys)
	s.Matches("cleaned", l)
}

func moveEvicted(c *fixture.Cluster, s *fixture.Site) {
	l := s.Create("moved", 1, 0, "brokers=1,2")
	s.Write("moved", l, false, 2400)
	keys := evictedUploads(c.Nodes[:1], "moved")
	c.MustDo("reassign", "topic=moved", "brokers=3,2")
	awaitDeleted(s.Node, keys)
	s.Matches("moved", l)
}

// recoverTornTail leaves a part of a batch at the end of a killed broker's log. The log recovery
// reads all evicted segments, and truncates the last segment.
func recoverTornTail(c *fixture.Cluster, s *fixture.Site) {
	f := c.Nodes[0]
	l := s.Create("torn", 1, 0, "brokers=1,2,3")
	s.Write("torn", l, false, 2400)
	keys := evictedUploads(c.Nodes[:1], "torn")
	f.Must(f.Broker.Kill())

	last := slices.Max(slices.Collect(maps.Keys(fixture.WithPrefix(f.Segments(), "torn-0/"))))
	content, err := os.ReadFile(filepath.Join(f.View(), last))
	f.Must(err)
	file, err := os.OpenFile(filepath.Join(f.View(), last), os.O_WRONLY|os.O_APPEND, 0)
	f.Must(err)
	_, err = file.Write(content[:100])
	f.Must(err)
	f.Must(file.Close())
	f.LoseRecoveryPoints()

	f.Must(f.Broker.Start(c.Ctx))
	c.AwaitInSync()
	if size := f.Segments()[last].Size; size != int64(len(content)) {
		c.T.Errorf("after the log recovery, %s has %d bytes instead of %d", last, size, len(content))
	}
	if after := uploadsOf(f, "torn"); !slices.Equal(after, keys) {
		c.T.Errorf("the log recovery has changed the uploads from %q to %q", keys, after)
	}
	c.MustDo("lead", "topic=torn", "broker=1")
	s.Matches("torn", l)
}

// truncateAfterElection elects a replica that lacks the last segments of the leader. The former
// leader then truncates an evicted segment, an uploaded one, and the whole of an evicted one.
func truncateAfterElection(c *fixture.Cluster, s *fixture.Site) {
	loser, winner := c.Nodes[0], c.Nodes[1]
	topics := []string{"evicted", "uploaded", "emptied"}
	write := func(records int, topics ...string) {
		for _, topic := range topics {
			s.Write(topic, ledger.New(1, 0), false, records)
		}
	}
	for _, topic := range topics {
		s.Create(topic, 1, 0, "brokers=1,2", "config.unclean.leader.election.enable=true")
	}
	write(900, "evicted", "uploaded")
	kept := slices.Concat(uploadsOf(loser, "evicted"), uploadsOf(loser, "uploaded"))

	winner.Must(winner.Broker.Stop())
	write(2400, topics...)
	all := slices.Concat(evictedUploads(c.Nodes[:1], "evicted"), evictedUploads(c.Nodes[:1], "emptied"), uploadsOf(loser, "uploaded"))
	loser.Must(loser.Broker.Stop())

	winner.Must(winner.Broker.Start(c.Ctx))
	write(60, topics...)
	loser.Must(loser.Broker.Start(c.Ctx))
	c.AwaitInSync()

	// In each topic, Kafka truncates the first of the segments that it ends, and deletes the others.
	ended := slices.DeleteFunc(all, func(key string) bool { return slices.Contains(kept, key) })
	write(1200, topics...)
	for _, topic := range topics {
		uploadsOf(loser, topic, ended...)
		stored := loser.Objects("/" + topic + "-0/")
		for _, key := range ended {
			if _, stays := stored[key]; !stays && strings.Contains(key, "/"+topic+"-0/") {
				c.T.Errorf("the history lacks %s", key)
			}
		}
		if logOf(loser, topic) != logOf(winner, topic) {
			c.T.Errorf("the replicas of %s differ", topic)
		}
	}
}

// logOf returns the bytes of all segments of a topic's only partition.
func logOf(f *fixture.Node, topic string) string {
	var log strings.Builder
	for _, path := range slices.Sorted(maps.Keys(fixture.WithPrefix(f.Segments(), topic+"-0/"))) {
		content, err := os.ReadFile(filepath.Join(f.View(), path))
		f.Must(err)
		log.Write(content)
	}
	return log.String()
}
