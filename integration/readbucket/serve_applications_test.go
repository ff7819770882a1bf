//go:build nightly

package readbucket

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

// startApplication runs a JVM with the jars that scripts/applications.sh has put into build/NAME.
func (b *readBucket) startApplication(name string, args ...string) *child.Process {
	jars := filepath.Join("../../build", name)
	if _, err := os.Stat(jars); err != nil {
		b.T.Fatalf("run `make build/%s.stamp`: %v", name, err)
	}

	dir := b.T.TempDir()
	output, err := child.NewOutput(filepath.Join(dir, "log"))
	b.Must(err)
	flags := []string{
		"-Xmx1g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", jars + "/*", "-Djava.io.tmpdir=" + dir,
		"-Dlog4j2.configurationFile=../internal/kafkaserver/log4j2.xml", "-Dlog.level=WARN",
	}
	cmd := exec.Command("java", slices.Concat(flags, args)...)
	cmd.Env = append(os.Environ(), "SPARK_LOCAL_IP=127.0.0.1")
	cmd.Stdout, cmd.Stderr = output, output
	process, err := child.Start(cmd)
	b.Must(err)

	b.T.Cleanup(func() {
		b.Must(process.Kill())
		b.Must(output.Close())
		if b.T.Failed() {
			b.T.Logf("%s:\n%s", name, output.Tail(60))
		}
	})
	return process
}

// A Spark batch job reads the committed records through two servers. It ends although each partition
// ends with an aborted transaction and an open one.
func TestServeSpark(t *testing.T) {
	t.Parallel()
	b := newReadBucket(t)
	b.create("orders", 4)
	orders, broker := ledger.New(4, 0), target(b.Bootstrap(), "orders")
	b.Must(orders.Write(b.Ctx, broker, true, 8, 1500))
	committed := b.verify(b.Bootstrap(), "orders", orders) // waits for the markers

	open, err := orders.Producer(broker, true)
	b.Must(err)
	defer open.Close()
	b.Must(open.Send(b.Ctx, 40))
	b.awaitStored()
	s := startServers(t, b)

	result := filepath.Join(t.TempDir(), "result")
	spark := b.startApplication("spark", "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED", "testdata/SparkJob.java", s.addresses[0], "orders", result)
	b.Eventually("the job ends", func() (bool, error) { return !spark.Running(), nil })
	b.Must(spark.Err())

	text, err := os.ReadFile(result)
	b.Must(err)
	got := map[ledger.Position]string{}
	for line := range strings.Lines(string(text)) {
		var at ledger.Position
		var checksum string
		_, err := fmt.Sscan(line, &at.Partition, &at.Offset, &checksum)
		b.Must(err)
		got[at] = checksum
	}

	if rows := strings.Count(string(text), "\n"); rows != committed || !maps.Equal(got, orders.Checksums()) {
		t.Errorf("the job's %d rows differ from the ledger's %d records", rows, committed)
	}
	for i := range s.servers {
		s.checkPage(i, "/metrics", `serve_bytes_total\{topic="orders"\} [1-9]`)
	}
}

// mirrorSettings have the addresses of both clusters as arguments.
const mirrorSettings = `
clusters = replica, copy
replica.bootstrap.servers = %s
copy.bootstrap.servers = %s
replica->copy.enabled = true

# By default, MirrorMaker writes offset syncs and heartbeats to its source.
offset-syncs.topic.location = target
emit.heartbeats.enabled = false

# The target has one broker.
replication.factor = 1
checkpoints.topic.replication.factor = 1
heartbeats.topic.replication.factor = 1
offset-syncs.topic.replication.factor = 1
config.storage.replication.factor = 1
offset.storage.replication.factor = 1
status.storage.replication.factor = 1
`

// MirrorMaker 2 copies a topic with its settings into another cluster, and follows it.
func TestServeMirrorMaker(t *testing.T) {
	t.Parallel()
	fixture.ReserveBrokers(t, 2)
	b := newReadBucket(t)
	b.create("orders", 2, "config.max.message.bytes=654321")
	orders := ledger.New(2, 0)
	b.write(ledgers{"orders": orders}, 4000)

	other := fixture.NewNode(t, fixture.FSStore(t), rig.Options{ClusterID: "bWlycm9yLW1ha2VyLXR3bw"})
	other.MustUp()
	b.awaitStored()
	s := startServers(t, b)
	b.Eventually("the servers have the topic's settings", b.hasSetting(s.addresses[0], "orders", "max.message.bytes=654321"))

	settings := filepath.Join(t.TempDir(), "mm2.properties")
	b.Must(os.WriteFile(settings, fmt.Appendf(nil, mirrorSettings, s.addresses[0], other.Bootstrap()), 0o600))
	b.startApplication("mirror-maker", "org.apache.kafka.connect.mirror.MirrorMaker", settings)
	b.awaitCopy(other.Bootstrap(), "replica.orders", orders)

	b.write(ledgers{"orders": orders}, 500)
	b.awaitCopy(other.Bootstrap(), "replica.orders", orders)
	if got := b.verify(other.Bootstrap(), "replica.orders", orders); got != 4500 {
		t.Errorf("the copy has %d records, want 4500", got)
	}
	b.Eventually("the copy has the topic's settings", b.hasSetting(other.Bootstrap(), "replica.orders", "max.message.bytes=654321"))
}

// hasSetting returns the condition that a topic has the setting KEY=VALUE.
func (b *readBucket) hasSetting(bootstrap, topic, setting string) func() (bool, error) {
	admin := kadm.NewClient(connect(b.T, bootstrap))
	return func() (bool, error) {
		topics, err := admin.DescribeTopicConfigs(b.Ctx, topic)
		if err != nil {
			return false, err
		}
		return slices.ContainsFunc(topics[0].Configs, func(c kadm.Config) bool { return c.Key+"="+c.MaybeValue() == setting }), nil
	}
}
