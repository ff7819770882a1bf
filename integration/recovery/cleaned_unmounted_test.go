//go:build nightly

package recovery

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/backing"
)

// onlyEvictAllEvicts keeps every segment local, so that an unmount hands the directory back.
const onlyEvictAllEvicts = "[[retention.topic]]\nname = \"*\"\nevict_compacted = true\nlocal_retention_size = \"1 GiB\"\n"

// TestCleanerAfterHandBack lets Kafka's cleaner replace uploaded segments while the directory is not
// mounted. Each topic is named after the cleaner's output. What the broker has on the plain directory
// is the control for all that the next mount and the store serve.
func TestCleanerAfterHandBack(t *testing.T) {
	t.Parallel()
	o := fixture.BackupOptions(fixture.FSStore(t), "own")
	o.Settings += fixture.PromptManifests + onlyEvictAllEvicts
	s := fixture.StartSite(t, o, "own")

	thinned, merged := newKeyedLog(s, "thinned"), newKeyedLog(s, "merged")
	emptied, sameSize := newKeyedLog(s, "emptied"), newKeyedLog(s, "same-size")
	logs := []*keyedLog{thinned, merged, emptied, sameSize}
	thinned.put(0, 310, "old")
	merged.put(0, 310, "old")
	emptied.put(0, 300, "old")
	emptied.put(0, 100, "new")
	emptied.put(200, 310, "new")
	sameSize.put(0, 100, "old")
	sameSize.put(0, 110, "new")

	uncleaned := map[*keyedLog][]keyedRecord{}
	for _, l := range logs {
		uncleaned[l] = slices.Clone(l.acked)
		awaitUploads(s.Node, l.topic)
		awaitManifest(s.Node, s.Status().Volume, l.topic, basesOf(s.Node, l.topic))
	}
	awaitCatPrints(s.Node, uncleaned)
	at := s.AwaitNewPoint().Ended.Format(time.RFC3339Nano)

	s.Must(s.Broker.Stop())
	s.Must(s.Daemon.Stop())
	if info, err := os.Stat(filepath.Join(s.BackingDir, backing.StateDir)); err != nil || info.IsDir() {
		t.Fatalf("the unmount has not handed the directory back: %v", err)
	}
	before := s.Segments()

	s.Must(s.Broker.Start(s.Ctx))
	for _, l := range []*keyedLog{thinned, merged} {
		l.delete(50, 150)
		l.put(250, 400, "new")
	}
	for _, l := range []*keyedLog{merged, sameSize} {
		s.MustDo("alter", "topic="+l.topic, "config.segment.bytes=8388608")
	}
	cleaned, files := map[*keyedLog][]keyedRecord{}, map[*keyedLog][]byte{}
	for _, l := range logs {
		cleaned[l] = l.compactAll(s.Node)
		files[l] = wholeLog(s.Node, l.topic+"-0")
	}
	s.Must(s.Broker.Stop())
	requireCleanerOutputs(s.Node, before)

	s.Must(s.Daemon.Start(s.Ctx))
	s.Must(s.Broker.Start(s.Ctx))
	s.ForbidProblems("broker-down")
	check := func(when string) {
		t.Log(when)
		awaitCatPrints(s.Node, cleaned)
		s.Must(s.DropPages())
		for _, l := range logs {
			l.checkServed(cleaned[l])
			if !bytes.Equal(wholeLog(s.Node, l.topic+"-0"), files[l]) {
				t.Errorf("the segments of %s are not those that the cleaner has left", l.topic)
			}
			if diff := l.catDifference(uncleaned[l], "--at", at); diff != "" {
				t.Error(diff)
			}
		}
	}
	check("after the mount")

	s.Evict()
	for _, l := range logs {
		all := listSegments(s.Node, l.topic)
		isLocal := func(s listedSegment) bool { return s.Size > 0 && s.State != "remote" }
		if slices.ContainsFunc(all[:len(all)-1], isLocal) {
			t.Errorf("evict has left %s with %+v", l.topic, all)
		}
	}
	check("after evict")
	s.Tierfs("check", "--deep", s.View())
}

// requireCleanerOutputs ends the test unless each topic has the segments that its name promises.
func requireCleanerOutputs(f *fixture.Node, before map[string]fixture.Attributes) {
	f.T.Helper()
	after := f.Segments()
	growth := func(topic string) int64 {
		return after[segmentFile(topic, 0)].Size - before[segmentFile(topic, 0)].Size
	}
	isEmpty := func(base int64) bool {
		segment, exists := after[segmentFile("emptied", base)]
		return exists && segment.Size == 0
	}

	for topic, happened := range map[string]bool{
		"thinned":   growth("thinned") < 0 && basesOf(f, "thinned")[1] == keyedRecordsPerSegment,
		"merged":    growth("merged") > 0 && len(basesOf(f, "merged")) == 2,
		"emptied":   isEmpty(0) && isEmpty(2*keyedRecordsPerSegment),
		"same-size": growth("same-size") == 0 && len(basesOf(f, "same-size")) == 2,
	} {
		if !happened {
			f.T.Fatalf("the cleaner has left %v", fixture.WithPrefix(after, topic+"-0/"))
		}
	}
}
