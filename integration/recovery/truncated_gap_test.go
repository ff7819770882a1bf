//go:build nightly

package recovery

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// gapStart is the offset at which the cleaner's gap begins. The gap ends with the first segment.
const gapStart = 60

// TestTruncationIntoCleanedGap has followers truncate to an offset that their cleaner has removed.
// Kafka then calls no ftruncate, appends to the uploaded first segment, and rolls at the old boundary.
// With the write-back cache, the daemon sees those writes only after the roll. The new leader's log is
// compacted too, so the file's offsets do not show that it belongs before the next segment.
//
// Only the first broker has a mount, so the store has no other replica's records. The second broker
// does the same on a plain directory, and the third wins the unclean election.
func TestTruncationIntoCleanedGap(t *testing.T) {
	t.Parallel()
	o := fixture.BackupOptions(fixture.WithWriteMode(fixture.FSStore(t), "writeback"), "gap")
	// A round of the backup between the append and the roll would write the dirty pages back early.
	o.Settings = strings.Replace(o.Settings, `interval = "2 s"`, `interval = "15 s"`, 1)
	o.Settings += fixture.PromptManifests + "[[retention.topic]]\nname = \"evicted\"\nevict_compacted = true\n"
	o.Controller = map[string]string{"unclean.leader.election.interval.ms": "1000"}
	c := fixture.NewCluster(t, 3, o)
	mounted, control, winner := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	losers := c.Nodes[:2]
	upWithOneMount(c)
	if mode := mounted.Status().Writes; mode != "writeback" {
		t.Fatalf("the write mode is %q", mode)
	}

	s := fixture.NewSite(mounted, "gap")
	var logs []*keyedLog
	for _, topic := range []string{"local", "evicted"} {
		l := newKeyedLog(s, topic, "brokers=1,2,3", "config.unclean.leader.election.enable=true")
		l.put(0, gapStart, "common")
		logs = append(logs, l)
	}
	c.AwaitInSync()
	mounted.ForbidProblems("broker-down", "bootstrap-local")

	winner.Must(winner.Broker.Stop())
	objects := map[*keyedLog]string{}
	for _, l := range logs {
		cleanGap(l, losers)
		objects[l] = listSegments(mounted, l.topic)[0].Object
	}
	archiveTopics(mounted, "evicted")

	before := map[*fixture.Node]map[string]os.FileInfo{}
	for _, f := range losers {
		f.Must(f.Broker.Stop())
		before[f] = statFirstSegments(f, logs)
	}

	winner.Must(winner.Broker.Start(c.Ctx))
	want := map[*keyedLog][]keyedRecord{}
	for _, l := range logs {
		l.acked = l.acked[:gapStart] // the election discards the rest
		l.put(1000, 1040, "elected")
		l.put(1020, 1270, "elected")
		want[l] = l.compactAll(winner) // its first segment also ends before a gap
	}
	for _, f := range losers {
		f.Must(f.Broker.Start(c.Ctx))
	}
	c.AwaitInSync()
	for _, f := range losers {
		requireRefilledGap(f, logs, before[f])
	}

	mounted.Eventually("the mount has examined the first segments", func() (bool, error) {
		isPending := func(l *keyedLog) bool { return listSegments(mounted, l.topic)[0].Object == objects[l] }
		return !slices.ContainsFunc(logs, isPending) || len(mounted.Status().Damaged) > 0, nil
	})
	mounted.Evict()
	mounted.Must(mounted.DropPages())

	for _, l := range logs {
		for _, f := range losers {
			c.MustDo("lead", "topic="+l.topic, fmt.Sprint("broker=", c.ID(f)))
			if diff := keyedDifference(l.served(), want[l]); diff != "" {
				t.Errorf("as the leader of %s, broker %d %s", l.topic, c.ID(f), diff)
			}
		}
		if !bytes.Equal(wholeLog(mounted, l.topic+"-0"), wholeLog(control, l.topic+"-0")) {
			t.Errorf("%s differs between the mount and the plain directory", l.topic)
		}
	}
	awaitCatPrints(mounted, want)
	mounted.Tierfs("check", "--deep", mounted.View())
}

// upWithOneMount starts a cluster in which all brokers but the first use plain directories.
func upWithOneMount(c *fixture.Cluster) {
	for _, f := range c.Nodes[1:] {
		unused := f.Daemon
		f.Daemon = nil
		defer func() { f.Daemon = unused }()
	}
	c.Nodes[0].Must(c.Up(c.Ctx))
}

// cleanGap fills the first segment with records that the second one overwrites. It lets the replicas'
// cleaners run once, and waits for the upload of the result.
func cleanGap(l *keyedLog, replicas []*fixture.Node) {
	l.put(gapStart, keyedRecordsPerSegment, "overwritten")
	l.put(gapStart, 170, "discarded")
	l.runCleaner(replicas...)

	awaitUploads(l.Node, l.topic)
	if served := l.served(); served[gapStart-1].Offset != gapStart-1 || served[gapStart].Offset != keyedRecordsPerSegment {
		l.T.Fatalf("%s has no gap between %v and %v", l.topic, served[gapStart-1], served[gapStart])
	}
}

// statFirstSegments returns the attributes of each log's first segment, by topic.
func statFirstSegments(f *fixture.Node, logs []*keyedLog) map[string]os.FileInfo {
	all := map[string]os.FileInfo{}
	for _, l := range logs {
		info, err := os.Stat(filepath.Join(f.View(), segmentFile(l.topic, 0)))
		f.Must(err)
		all[l.topic] = info
	}
	return all
}

// requireRefilledGap ends the test unless the broker has truncated into the gap, has appended to the
// same file, and has rolled at the old boundary.
func requireRefilledGap(f *fixture.Node, logs []*keyedLog, before map[string]os.FileInfo) {
	f.T.Helper()
	lines := strings.Split(f.Broker.Log().Text(), "\n")
	for topic, now := range statFirstSegments(f, logs) {
		if !fixture.HasLine(lines, []string{"partition=" + topic + "-0", fmt.Sprint("Truncating to offset ", gapStart)}) {
			f.T.Fatalf("the broker on %s has not truncated %s to offset %d", f.View(), topic, gapStart)
		}
		if !os.SameFile(now, before[topic]) || now.Size() <= before[topic].Size() {
			f.T.Fatalf("the broker on %s has not appended to the first segment of %s", f.View(), topic)
		}
		if bases := basesOf(f, topic); bases[1] != keyedRecordsPerSegment {
			f.T.Fatalf("the broker on %s has rolled %s at %v", f.View(), topic, bases)
		}
	}
}
