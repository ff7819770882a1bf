package integration

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/rig"
)

// remoteStorageBroker returns the server properties that turn on Kafka's own tiered storage, with
// its segments in dir.
func remoteStorageBroker(t *testing.T, dir string) map[string]string {
	classes := t.TempDir()
	if err := install.Compile(t.Context(), classes, "testdata/DirectoryStorage.java"); err != nil {
		t.Fatal(err)
	}
	properties := map[string]string{
		"remote.log.storage.system.enable":                         "true",
		"remote.log.storage.manager.class.name":                    "DirectoryStorage",
		"remote.log.storage.manager.class.path":                    classes,
		"remote.log.manager.task.interval.ms":                      "500",
		"remote.log.metadata.manager.listener.name":                "PLAINTEXT",
		"rlmm.config.remote.log.metadata.topic.num.partitions":     "1",
		"rlmm.config.remote.log.metadata.topic.replication.factor": "2",
		"rlmm.config.remote.log.metadata.topic.min.isr":            "1",
		"rsm.config.dir": dir,
	}
	maps.Copy(properties, clusterBroker)
	return properties
}

// TestRecoveryWithRemoteStorage seeds and restores a topic whose first records are only in Kafka's
// own remote storage, and an ordinary topic that has deleted its first records. tierfs has no
// connection to Kafka. All brokers lose their disks, so __remote_log_metadata comes from the store.
func TestRecoveryWithRemoteStorage(t *testing.T) {
	t.Parallel()
	const records, localSegments = 10_000, 4
	remote := t.TempDir()
	settings := clusterSettings + described + "[backup]\nenabled = true\ninterval = \"2 s\"\n"
	c := newCluster(t, 2, rig.Options{
		Store: fsStore(t), Settings: settings, Broker: remoteStorageBroker(t, remote),
		Controller: map[string]string{"remote.log.storage.system.enable": "true"},
	})
	first, second := c.nodes[0], c.nodes[1]
	first.must(c.Up(c.ctx))
	common := []string{"brokers=1", "config.segment.bytes=1048576", "config.file.delete.delay.ms=0"}
	c.do("create", append(common, "topic=tiered", "config.remote.storage.enable=true", "config.local.retention.bytes=2500000")...)
	c.do("create", append(common, "topic=ordinary", "config.retention.bytes=2500000")...)
	for _, topic := range []string{"tiered", "ordinary"} {
		c.do("produce", "topic="+topic, fmt.Sprint("records=", records), "batch=65536")
		first.eventually("retention has deleted the first segments", func() (bool, error) {
			return len(first.bases(topic)) <= localSegments, nil
		})
	}
	trimmed := int(first.bases("ordinary")[1]) + 10
	c.do("trim", "topic=ordinary", fmt.Sprint("offset=", trimmed))
	c.evict()
	stored, err := os.ReadDir(remote)
	first.must(err)
	readable := func(f *fixture) {
		t.Helper()
		c.inSync()
		c.do("lead", "topic=tiered", fmt.Sprint("broker=", c.id(f)))
		if got := c.do("consume", "topic=tiered").Int("records"); got != records {
			t.Errorf("broker %d serves %d records", c.id(f), got)
		}
	}

	first.eventually("the store has the partition's local start", func() (bool, error) {
		r, err := second.Daemon.Run(c.ctx, "plant", "--dry-run", "--topic", "tiered", second.View())
		return r.Code == 0 && strings.Contains(r.Stdout+r.Stderr, fmt.Sprintf("offsets 0 to %d are only", first.bases("tiered")[0]-1)), err
	})
	t.Log(second.tierfs("plant", "--topic", "tiered", second.View()))
	c.do("reassign", "topic=tiered", "brokers=1,2")
	readable(second)
	t.Log(first.tierfs("check", first.View()))

	volumes := []string{first.status().Volume, second.status().Volume}
	for _, f := range c.nodes {
		f.must(f.Broker.Stop())
		f.must(f.Daemon.Stop())
		f.wipe()
	}
	for _, tc := range []struct {
		command     []string
		code, lines int
		warns       bool
	}{
		{[]string{"cat", "ordinary"}, 0, records - trimmed, false},
		{[]string{"cat", "tiered"}, 1, -1, true},
		{[]string{"cat", "--offset", fmt.Sprint(records - 5), "tiered"}, 0, 5, false},
		{[]string{"topics"}, 0, -1, true},
	} {
		r, err := first.Daemon.Run(c.ctx, append(tc.command, "--config", first.Daemon.Config())...)
		first.must(err)
		lines, warns := strings.Count(r.Stdout, "\n"), strings.Contains(r.Stdout+r.Stderr, "Kafka's own remote storage")
		if r.Code != tc.code || warns != tc.warns || tc.lines >= 0 && lines != tc.lines {
			t.Errorf("%v printed %d lines and exited with %d: %s", tc.command, lines, r.Code, r.Stderr)
		}
	}

	for i, f := range c.nodes {
		t.Log(f.tierfs("restore", "--config", f.Daemon.Config(), "--volume", volumes[i], f.BackingDir))
	}
	c.each(func(r *rig.Rig) error { return r.Up(c.ctx) })
	readable(first)
	readable(second)
	if got := c.do("consume", "topic=ordinary", "from=start").Int("records"); int(got) != records-trimmed {
		t.Errorf("the ordinary topic has %d records, want %d", got, records-trimmed)
	}
	for _, e := range stored {
		if _, err := os.Stat(filepath.Join(remote, e.Name())); err != nil {
			t.Errorf("Kafka has deleted a remote segment: %v", err)
		}
	}
	if !slices.ContainsFunc(stored, func(e os.DirEntry) bool { return strings.HasPrefix(e.Name(), "0-") }) {
		t.Errorf("the remote storage had %v", stored)
	}
}
