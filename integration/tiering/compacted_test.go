//go:build nightly

package tiering

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

const compactedSettings = `
[retention]
delete_grace = "1 s"
default_local_retention_age = "30 d"
[[retention.topic]]
name = "evicted"
evict_compacted = true
[backup]
enabled = true
interval = "2 s"
history = "0 s"
[kafka]
topic_configs = true
[housekeeping]
manifest_upload_interval = "2 s"
`

// TestCompactedBackup checks that Kafka's own topic settings decide what is evicted, that a
// compacted topic is uploaded, and that the log cleaner can rewrite evicted segments.
func TestCompactedBackup(t *testing.T) {
	t.Parallel()
	f := fixture.NewNode(t, fixture.FSStore(t), rig.Options{
		Binary: fixture.RaceBinary, Connect: true, Settings: compactedSettings, Broker: map[string]string{"log.cleaner.backoff.ms": "200"},
	})
	f.MustUp()
	const (
		brief = "config.local.retention.ms=1"
		// The cleaner does not touch a topic with this setting yet.
		uncleaned = "config.min.compaction.lag.ms=9000000000000"
	)
	for name, configs := range map[string][]string{
		"plain":   nil,
		"brief":   {brief},
		"kept":    {brief, "config.cleanup.policy=compact", uncleaned},
		"evicted": {brief, "config.cleanup.policy=compact", uncleaned},
	} {
		f.MustDo("create", append([]string{"topic=" + name, "partitions=1", "min=1000", "max=5000", "config.segment.bytes=1048576",
			"config.file.delete.delay.ms=100"}, configs...)...)
		f.MustDo("produce", "topic="+name, "records=1500", "batch=65536")
	}
	f.Must(f.Checkpointed(f.Ctx))
	for _, name := range []string{"brief", "evicted"} {
		f.Eventually(name+" is evicted", func() (bool, error) { return len(f.Evicted(name)) == countSealed(f, name), nil })
	}
	for _, name := range []string{"plain", "kept"} {
		awaitObjectsOf(f, name)
		if evicted := f.Evicted(name); len(evicted) > 0 {
			t.Errorf("evicted: %v", evicted)
		}
	}

	// All keys are unique, so the cleaner keeps every record, and merges all sealed segments.
	f.Must(f.DropPages())
	before := f.ColdReads()
	for _, name := range []string{"kept", "evicted"} {
		f.MustDo("alter", "topic="+name, "config.min.compaction.lag.ms=0", "config.min.cleanable.dirty.ratio=0.001", "config.segment.bytes=67108864")
		f.Eventually(name+" is cleaned", func() (bool, error) {
			text, err := os.ReadFile(filepath.Join(f.View(), "cleaner-offset-checkpoint"))
			return strings.Contains(string(text), name+" 0 ") && countSealed(f, name) == 1, err
		})
		awaitObjectsOf(f, name)
	}
	if f.ColdReads() == before {
		t.Error("the cleaner read no evicted segment")
	}
	f.Eventually("the cleaned segment is evicted", func() (bool, error) { return len(f.Evicted("evicted")) == 1, nil })
	if evicted := f.Evicted("kept"); len(evicted) > 0 {
		t.Errorf("evicted without the rule: %v", evicted)
	}

	f.MustDo("alter", "topic=kept", "config.cleanup.policy=delete")
	f.Eventually("a topic that is no longer compacted is evicted", func() (bool, error) { return len(f.Evicted("kept")) == 1, nil })
	f.Must(f.DropPages())
	for _, name := range []string{"kept", "evicted"} {
		if r := f.MustDo("consume", "topic="+name); r.Int("records") != 1500 {
			t.Errorf("consumed %v of %s", r, name)
		}
	}
	f.CheckOnline()
}

// countSealed returns the number of sealed segments in the first partition of a topic.
func countSealed(f *fixture.Node, topic string) int {
	f.T.Helper()
	logs, err := filepath.Glob(filepath.Join(f.View(), topic+"-0", "*.log"))
	f.Must(err)
	return len(logs) - 1
}

// awaitObjectsOf waits until the store has one object for each sealed segment of a topic.
func awaitObjectsOf(f *fixture.Node, topic string) {
	f.T.Helper()
	f.Eventually("the store has exactly the segments of "+topic, func() (bool, error) {
		objects, err := f.Store.Objects("/"+topic+"-0/", ".log")
		return len(objects) > 0 && len(objects) == countSealed(f, topic), err
	})
}
