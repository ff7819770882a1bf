package integration

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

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
[kafka]
topic_configs = true
[housekeeping]
manifest_upload_interval = "2 s"
`

// TestCompactedBackup checks that Kafka's own topic settings decide what is evicted, that a
// compacted topic is uploaded, and that the log cleaner can rewrite evicted segments.
func TestCompactedBackup(t *testing.T) {
	t.Parallel()
	f := newFixture(t, fsStore(t), rig.Options{
		Binary: checked, Connect: true, Settings: compactedSettings, Broker: map[string]string{"log.cleaner.backoff.ms": "200"},
	})
	f.up()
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
		f.do("create", append([]string{"topic=" + name, "partitions=1", "min=1000", "max=5000", "config.segment.bytes=1048576",
			"config.file.delete.delay.ms=100"}, configs...)...)
		f.do("produce", "topic="+name, "records=1500", "batch=65536")
	}
	f.must(f.Checkpointed(f.ctx))
	for _, name := range []string{"brief", "evicted"} {
		f.eventually(name+" is evicted", func() (bool, error) { return len(f.evicted(name)) == f.countSealed(name), nil })
	}
	for _, name := range []string{"plain", "kept"} {
		f.awaitObjectsOf(name)
		if evicted := f.evicted(name); len(evicted) > 0 {
			t.Errorf("evicted: %v", evicted)
		}
	}

	// All keys are unique, so the cleaner keeps every record, and merges all sealed segments.
	f.must(f.DropPages())
	before := f.coldReads()
	for _, name := range []string{"kept", "evicted"} {
		f.do("alter", "topic="+name, "config.min.compaction.lag.ms=0", "config.min.cleanable.dirty.ratio=0.001", "config.segment.bytes=67108864")
		f.eventually(name+" is cleaned", func() (bool, error) {
			text, err := os.ReadFile(filepath.Join(f.View(), "cleaner-offset-checkpoint"))
			return strings.Contains(string(text), name+" 0 ") && f.countSealed(name) == 1, err
		})
		f.awaitObjectsOf(name)
	}
	if f.coldReads() == before {
		t.Error("the cleaner read no evicted segment")
	}
	f.eventually("the cleaned segment is evicted", func() (bool, error) { return len(f.evicted("evicted")) == 1, nil })
	if evicted := f.evicted("kept"); len(evicted) > 0 {
		t.Errorf("evicted without the rule: %v", evicted)
	}

	f.do("alter", "topic=kept", "config.cleanup.policy=delete")
	f.eventually("a topic that is no longer compacted is evicted", func() (bool, error) { return len(f.evicted("kept")) == 1, nil })
	f.must(f.DropPages())
	for _, name := range []string{"kept", "evicted"} {
		if r := f.do("consume", "topic="+name); r.Int("records") != 1500 {
			t.Errorf("consumed %v of %s", r, name)
		}
	}
	f.online()
}

// countSealed returns the number of sealed segments in the first partition of a topic.
func (f *fixture) countSealed(topic string) int {
	f.t.Helper()
	logs, err := filepath.Glob(filepath.Join(f.View(), topic+"-0", "*.log"))
	f.must(err)
	return len(logs) - 1
}

// awaitObjectsOf waits until the store has one object for each sealed segment of a topic.
func (f *fixture) awaitObjectsOf(topic string) {
	f.t.Helper()
	f.eventually("the store has exactly the segments of "+topic, func() (bool, error) {
		objects, err := f.store.Objects("/"+topic+"-0/", ".log")
		return len(objects) > 0 && len(objects) == f.countSealed(topic), err
	})
}
