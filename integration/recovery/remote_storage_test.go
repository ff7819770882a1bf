//go:build nightly

package recovery

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/bucket"
)

// remoteStorageBroker returns the server properties that turn on Kafka's own tiered storage, with
// its segments in dir.
func remoteStorageBroker(t *testing.T, dir string) map[string]string {
	classes := t.TempDir()
	if err := fixture.Install.Compile(t.Context(), classes, "testdata/DirectoryStorage.java"); err != nil {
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
	maps.Copy(properties, fixture.ClusterBroker)
	return properties
}

// remoteStorageCluster returns two brokers with the properties of remoteStorageBroker.
func remoteStorageCluster(t *testing.T, dir, settings string) *fixture.Cluster {
	return fixture.NewCluster(t, 2, rig.Options{
		Store: fixture.FSStore(t), Settings: settings, Broker: remoteStorageBroker(t, dir),
		Controller: map[string]string{"remote.log.storage.system.enable": "true"},
	})
}

// TestRecoveryWithRemoteStorage seeds and restores a topic whose first records are only in Kafka's
// own remote storage, and an ordinary topic that has deleted its first records. tierfs has no
// connection to Kafka. All brokers lose their disks, so __remote_log_metadata comes from the store.
func TestRecoveryWithRemoteStorage(t *testing.T) {
	t.Parallel()
	const records, localSegments = 10_000, 4
	remote := t.TempDir()
	settings := fixture.ClusterSettings + fixture.PromptManifests + "[backup]\nenabled = true\ninterval = \"2 s\"\n"
	c := remoteStorageCluster(t, remote, settings)
	first, second := c.Nodes[0], c.Nodes[1]
	first.Must(c.Up(c.Ctx))
	common := []string{"brokers=1", "config.segment.bytes=1048576", "config.file.delete.delay.ms=0"}
	c.MustDo("create", append(common, "topic=tiered", "config.remote.storage.enable=true", "config.local.retention.bytes=2500000")...)
	c.MustDo("create", append(common, "topic=ordinary", "config.retention.bytes=2500000")...)
	for _, topic := range []string{"tiered", "ordinary"} {
		c.MustDo("produce", "topic="+topic, fmt.Sprint("records=", records), "batch=65536")
		first.Eventually("retention has deleted the first segments", func() (bool, error) {
			return len(basesOf(first, topic)) <= localSegments, nil
		})
	}
	trimmed := int(basesOf(first, "ordinary")[1]) + 10
	c.MustDo("trim", "topic=ordinary", fmt.Sprint("offset=", trimmed))
	c.Evict()
	stored, err := os.ReadDir(remote)
	first.Must(err)
	readable := func(f *fixture.Node) {
		t.Helper()
		c.AwaitInSync()
		c.MustDo("lead", "topic=tiered", fmt.Sprint("broker=", c.ID(f)))
		if got := c.MustDo("consume", "topic=tiered").Int("records"); got != records {
			t.Errorf("broker %d serves %d records", c.ID(f), got)
		}
	}

	first.Eventually("the store has the partition's local start", func() (bool, error) {
		r, err := second.Daemon.Run(c.Ctx, "seed", "--dry-run", "--topic", "tiered", second.View())
		want := fmt.Sprintf("offsets 0 to %d are (only )?in Kafka's own remote storage", basesOf(first, "tiered")[0]-1)
		return r.Code == 0 && regexp.MustCompile(want).MatchString(r.Stdout+r.Stderr), err
	})
	t.Log(second.Tierfs("seed", "--topic", "tiered", second.View()))
	c.MustDo("reassign", "topic=tiered", "brokers=1,2")
	readable(second)
	t.Log(first.Tierfs("check", first.View()))

	volumes := []string{first.Status().Volume, second.Status().Volume}
	for _, f := range c.Nodes {
		f.Must(f.Broker.Stop())
		f.Must(f.Daemon.Stop())
		f.Wipe()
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
		r, err := first.Daemon.Run(c.Ctx, append(tc.command, "--config", first.Daemon.Config())...)
		first.Must(err)
		lines, warns := strings.Count(r.Stdout, "\n"), strings.Contains(r.Stdout+r.Stderr, "Kafka's own remote storage")
		if r.Code != tc.code || warns != tc.warns || (tc.lines >= 0 && lines != tc.lines) {
			t.Errorf("%v printed %d lines and exited with %d: %s", tc.command, lines, r.Code, r.Stderr)
		}
	}

	for i, f := range c.Nodes {
		t.Log(f.Tierfs("restore", "--config", f.Daemon.Config(), "--volume", volumes[i], f.BackingDir))
	}
	c.MustEach(func(r *rig.Rig) error { return r.Up(c.Ctx) })
	readable(first)
	readable(second)
	if got := c.MustDo("consume", "topic=ordinary", "from=start").Int("records"); int(got) != records-trimmed {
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

// TestRestoreRightAfterLocalRetention loses one of two replicas while only history manifests show that
// Kafka has deleted the local copies of its remote segments. The other replica keeps running.
func TestRestoreRightAfterLocalRetention(t *testing.T) {
	t.Parallel()
	const records = 10_000
	const noRounds = "[housekeeping]\nmanifest_upload_interval = \"1 h\"\n[backup]\nenabled = true\ninterval = \"1 h\"\n"
	c := remoteStorageCluster(t, t.TempDir(), fixture.ClusterSettings+noRounds)
	f := c.Nodes[0]
	f.Must(c.Up(c.Ctx))
	volume := f.Status().Volume
	c.MustDo("create", "topic=tiered", "brokers=1,2", "config.segment.bytes=1048576", "config.remote.storage.enable=true")
	c.MustDo("produce", "topic=tiered", fmt.Sprint("records=", records), "batch=65536")
	f.Eventually("Kafka has checkpointed the log start offset", func() (bool, error) {
		checkpoint, err := os.ReadFile(filepath.Join(f.View(), bucket.LogStartFile))
		return strings.Contains(string(checkpoint), "tiered 0 0"), err
	})
	c.Evict() // writes the manifests
	c.MustDo("alter", "topic=tiered", "config.local.retention.bytes=2500000")
	f.Eventually("the store has a history manifest", func() (bool, error) {
		keys, err := f.Store.Objects(bucket.HistoryPrefix("tierfs", volume), "")
		return len(keys) > 0, err
	})
	f.Must(f.Kill())
	f.Must(unix.Unmount(f.View(), unix.MNT_DETACH))
	f.Wipe()

	out := f.Tierfs("restore", "--config", f.Daemon.Config(), "--volume", volume, "--take-ownership", f.BackingDir)
	if !strings.Contains(out, "Kafka's own remote storage") {
		t.Errorf("the restore does not name the remote records:\n%s", out)
	}
	f.MustUp()
	c.AwaitInSync()
	c.MustDo("lead", "topic=tiered", "broker=1")
	if got := c.MustDo("consume", "topic=tiered").Int("records"); got != records {
		t.Errorf("the restored broker serves %d records", got)
	}
}

// releaseWithoutRemoteStorage is the commit of 0.3.0, which knew nothing of Kafka's remote storage.
const releaseWithoutRemoteStorage = "4cca2ff"

// TestRemoteStorageInReleasedBucket reads and restores a bucket that only 0.3.0 has written,
// without a connection to Kafka. One topic with Kafka's own remote storage exists, and another was
// deleted.
func TestRemoteStorageInReleasedBucket(t *testing.T) {
	old := fixture.BinaryOfCommit(t, releaseWithoutRemoteStorage)
	t.Parallel()
	const records, localSegments = 10_000, 4
	remote := t.TempDir()
	o := fixture.BackupOptions(fixture.FSStore(t), "old")
	o.Binary = old
	o.Connect = false
	maps.Copy(o.Broker, remoteStorageBroker(t, remote))
	o.Broker["rlmm.config.remote.log.metadata.topic.replication.factor"] = "1"
	f := fixture.NewNode(t, o.Store, o)
	f.MustUp()
	fill := func(topic string) {
		f.MustDo("create", "topic="+topic, "config.file.delete.delay.ms=0", "config.remote.storage.enable=true", "config.local.retention.bytes=2500000")
		f.MustDo("produce", "topic="+topic, fmt.Sprint("records=", records), "batch=65536")
		f.Eventually("retention has deleted the first segments", func() (bool, error) {
			return len(basesOf(f, topic)) <= localSegments, nil
		})
		f.Evict()
	}
	fill("tiered")
	stored, err := os.ReadDir(remote)
	f.Must(err)
	fill("deleted")
	f.MustDo("delete", "topic=deleted")
	volume := f.Status().Volume
	f.Eventually("the store has the final manifest", func() (bool, error) {
		keys, err := f.Store.Objects(bucket.FinalManifestPrefix("tierfs", volume), "")
		return len(keys) > 0, err
	})
	f.Must(f.Broker.Stop())
	f.Must(f.Daemon.Stop())
	f.Wipe()

	f.Daemon.SetBinary(fixture.Binary)
	for _, topic := range []string{"tiered", "deleted"} {
		r, err := f.Daemon.Run(f.Ctx, "cat", "--config", f.Daemon.Config(), topic)
		f.Must(err)
		if r.Code != 1 || r.Stdout == "" || !strings.Contains(r.Stderr, topic+"-0: offsets 0 to") || !strings.Contains(r.Stderr, "Kafka's own remote storage") {
			t.Errorf("cat %s printed %d bytes and exited with %d: %s", topic, len(r.Stdout), r.Code, r.Stderr)
		}
	}
	t.Log(f.Tierfs("restore", "--config", f.Daemon.Config(), "--volume", volume, f.BackingDir))
	f.MustUp()
	if got := f.MustDo("consume", "topic=tiered").Int("records"); got != records {
		t.Errorf("the broker serves %d records", got)
	}
	for _, e := range stored {
		if _, err := os.Stat(filepath.Join(remote, e.Name())); err != nil {
			t.Errorf("Kafka has deleted a remote segment: %v", err)
		}
	}
}
