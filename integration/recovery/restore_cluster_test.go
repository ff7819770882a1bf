//go:build nightly

package recovery

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
)

const (
	// recoveryRecords fill about six segments.
	recoveryRecords = 3000
	// transactionRecords is the size of a transaction. Of the three that a topic gets, the first is
	// committed and the second aborted. The third begins in a sealed segment, at lastTransaction,
	// and is committed in the active one, which is not uploaded.
	transactionRecords = 1100
	lastTransaction    = 2 * (transactionRecords + 1)
)

// TestRecoveryWithBrokers restores one broker and seeds another from a bucket with a troubled
// past. The cases share a cluster, and each has a topic of its own. The client compares every
// record that it reads with what it produced.
func TestRecoveryWithBrokers(t *testing.T) {
	t.Parallel()
	store, network := fixture.FaultyStore(t)
	broker := maps.Clone(fixture.ClusterBroker)
	broker["transaction.abort.timed.out.transaction.cleanup.interval.ms"] = "3600000"
	settings := "[retention]\n" + fixture.LongGrace + "\n" + fixture.PromptManifests
	c := fixture.NewCluster(t, 3, rig.Options{Store: store, Settings: settings, Broker: broker})
	c.Nodes[0].Must(c.Up(c.Ctx))
	// Seeding comes first, while the cluster is intact.
	t.Run("seed during a rehearsal", func(t *testing.T) { seedDuringRehearsal(c.In(t), settings) })
	t.Run("seed an open transaction", func(t *testing.T) { seedOpenTransaction(c.In(t), network) })
	t.Run("restore", func(t *testing.T) { restoreFromGroup(c.In(t)) })
}

// createFilledTopic creates a topic of one partition on the given brokers and produces
// recoveryRecords.
func createFilledTopic(c *fixture.Cluster, topic, brokers string, produce ...string) {
	c.T.Helper()
	c.MustDo("create", "topic="+topic, "brokers="+brokers, "min=1000", "max=3000", "config.segment.bytes=1048576")
	c.MustDo("produce", append([]string{"topic=" + topic, fmt.Sprint("records=", recoveryRecords), "batch=65536"}, produce...)...)
}

func createWithTransactions(c *fixture.Cluster, topic, brokers string) {
	c.T.Helper()
	createFilledTopic(c, topic, brokers, "mode=txn", fmt.Sprint("txn=", transactionRecords), "abort=2")
}

// wantRecords reads a topic from its log start, with the broker as its leader.
func wantRecords(c *fixture.Cluster, f *fixture.Node, topic string, want int64, consume ...string) {
	c.T.Helper()
	c.MustDo("lead", "topic="+topic, fmt.Sprint("broker=", c.ID(f)))
	if got := c.MustDo("consume", append([]string{"topic=" + topic, "from=start"}, consume...)...).Int("records"); got != want {
		c.T.Errorf("broker %d has %d records of %s, want %d", c.ID(f), got, topic, want)
	}
}

// deleteRecords deletes the records below an offset, and waits until the volume's manifest has it.
func deleteRecords(f *fixture.Node, topic string, offset int64) {
	f.T.Helper()
	f.MustDo("trim", "topic="+topic, fmt.Sprint("offset=", offset))
	f.Eventually("the broker has deleted the segments below the log start", func() (bool, error) {
		bases := basesOf(f, topic)
		return len(bases) == 1 || bases[1] > offset, nil
	})
	volume, line := f.Status().Volume, fmt.Appendf(nil, "\n%s 0 %d\n", topic, offset)
	if bases := basesOf(f, topic); bases[0] == offset { // Kafka leaves such a log start out of its checkpoint
		awaitManifest(f, volume, topic, bases)
		return
	}
	f.Eventually("the manifest has the log start of "+topic, func() (bool, error) {
		return slices.ContainsFunc(manifests[bucket.VolumeManifest](f, volume, "", "manifest"), func(m bucket.VolumeManifest) bool {
			return bytes.Contains(m.Files["log-start-offset-checkpoint"], line)
		}), nil
	})
}

// loseSegment removes every upload of a segment from the bucket, but not the references. It also
// removes the claim, or another replica would wait for its expiry before it uploads again.
func loseSegment(f *fixture.Node, topic string, base int64) {
	f.T.Helper()
	objects := f.Objects(fmt.Sprintf("/%s-0/%020d-", topic, base))
	if len(objects) == 0 {
		f.T.Fatalf("segment %d of %s is not in the store", base, topic)
	}
	for key := range objects {
		if !strings.HasSuffix(key, ".ref") {
			f.Must(os.RemoveAll(filepath.Join(f.Store.Root, key)))
		}
	}
}

// lostBroker is what is known about broker 1 when its disk is lost.
type lostBroker struct {
	*fixture.Cluster
	volume   string
	bases    map[string][]int64 // by topic, what a restore must bring back
	open     []byte             // the log of topic "open"
	produced int64              // the records of topic "load"
}

// loseBroker builds the scenario of each topic, and then destroys the disk of broker 1 under load.
func loseBroker(c *fixture.Cluster) *lostBroker {
	lost, other := c.Nodes[0], c.Nodes[1]
	l := &lostBroker{Cluster: c, volume: lost.Status().Volume, bases: map[string][]int64{}}
	createFilledTopic(c, "vanished", "1,2")
	createFilledTopic(c, "trimmed", "1,2")
	createFilledTopic(c, "emptied", "1")
	createFilledTopic(c, "gap", "1")
	createFilledTopic(c, "load", "1,2,3")
	createWithTransactions(c, "open", "1")
	wantRecords(c, lost, "open", recoveryRecords-transactionRecords, "isolation=read_committed")
	c.AwaitInSync()
	l.open = wholeLog(lost, "open-0")
	archiveTopics(lost, "vanished", "trimmed", "emptied", "gap", "open", "load")
	l.bases["vanished"], l.bases["open"] = basesOf(lost, "vanished"), basesOf(lost, "open")

	// The other replica still has the two oldest segments, and uploads them again under new keys.
	for _, base := range l.bases["vanished"][:2] {
		loseSegment(lost, "vanished", base)
	}
	archiveTopics(other, "vanished")
	loseSegment(lost, "gap", basesOf(lost, "gap")[2])
	deleteRecords(lost, "trimmed", recoveryRecords/2)
	deleteRecords(lost, "emptied", recoveryRecords) // beyond the last upload

	// The replicas take turns, so broker 1 dies with references to only some of these segments.
	load := lost.Go("produce", "topic=load", "batch=65536", "rate=2000")
	lost.Must(load.Acked(c.Ctx, recoveryRecords))
	lost.Must(lost.Broker.Kill())
	lost.Must(lost.Daemon.Kill())
	lost.Must(unix.Unmount(lost.View(), unix.MNT_DETACH))
	lost.Wipe()
	lost.Must(load.More(c.Ctx, recoveryRecords/2))
	reply, err := load.Stop(c.Ctx)
	lost.Must(err)
	l.produced = recoveryRecords + reply.Int("acked")
	archiveTopics(other, "load")
	l.bases["load"] = basesOf(other, "load")
	return l
}

func restoreFromGroup(c *fixture.Cluster) {
	l, f := loseBroker(c), c.Nodes[0]
	r, err := f.Daemon.Run(c.Ctx, "restore", "--config", f.Daemon.Config(), "--volume", l.volume, "--take-ownership", f.BackingDir)
	f.Must(err)
	output := r.Stdout + r.Stderr
	c.T.Log(output)
	if _, err := os.Stat(filepath.Join(f.BackingDir, "gap-0")); r.Code != 1 || !strings.Contains(output, "gap-0") || !os.IsNotExist(err) {
		c.T.Errorf("exit status %d; the partition with a gap must be named and left out: %v", r.Code, err)
	}
	// This precedes the broker's start, because replication would hide a log that ends too early.
	for topic, want := range l.bases {
		if got := baseOffsets(f, filepath.Join(f.BackingDir, topic+"-0")); !slices.Equal(got, want) {
			c.T.Errorf("%s has the segments %v, want %v", topic, got, want)
		}
	}
	if c.T.Failed() {
		return
	}
	f.Must(f.Up(c.Ctx))
	c.AwaitInSync()
	wantRecords(c, f, "load", l.produced)
	wantRecords(c, f, "vanished", recoveryRecords)
	wantRecords(c, c.Nodes[1], "vanished", recoveryRecords)
	wantRecords(c, f, "trimmed", recoveryRecords/2)
	c.MustDo("served", "topic=emptied")
	c.MustDo("produce", "topic=emptied", "records=10")
	wantRecords(c, f, "emptied", 10)
	l.abortsOpenTransaction(output)
}

// abortCommand matches the arguments of the command that restore prints for an open transaction.
var abortCommand = regexp.MustCompile(`kafka-transactions\.sh .*(abort --topic open --partition 0 --start-offset (\d+))`)

// abortsOpenTransaction runs the printed command, after which read_committed consumers continue.
func (l *lostBroker) abortsOpenTransaction(output string) {
	f := l.Nodes[0]
	producer := new(big.Int).SetBytes(l.open[43:51]) // the producer id of the first batch
	command := abortCommand.FindStringSubmatch(output)
	named := regexp.MustCompile(fmt.Sprintf(`producer %d\b`, producer)).MatchString(output)
	if command == nil || command[2] != fmt.Sprint(lastTransaction) || !named {
		l.T.Fatalf("restore does not name the transaction of producer %d at offset %d", producer, lastTransaction)
	}
	if log := wholeLog(f, "open-0"); !bytes.HasPrefix(l.open, log) {
		l.T.Errorf("the restored log of %d bytes is not the beginning of the original", len(log))
	}
	l.MustDo("served", "topic=open")
	// The client requires the log to grow beyond its old end.
	l.MustDo("produce", "topic=open", fmt.Sprint("records=", transactionRecords), "batch=65536")
	args := append([]string{"--bootstrap-server", f.Broker.Bootstrap()}, strings.Fields(command[1])...)
	_, err := fixture.Install.Tool(l.Ctx, "org.apache.kafka.tools.TransactionsCommand", args...)
	f.Must(err)
	// The client's record has the last transaction as committed, so only the count can be compared.
	wantRecords(l.Cluster, f, "open", 2*transactionRecords, "isolation=read_committed", "compare=no")
}

// seedDuringRehearsal seeds a replica while a clone has more of the partition than production: it
// begins earlier, and its test records reach further.
func seedDuringRehearsal(c *fixture.Cluster, settings string) {
	from, target := c.Nodes[1], c.Nodes[2]
	createFilledTopic(c, "rehearsed", "2")
	archiveTopics(from, "rehearsed")
	bases := basesOf(from, "rehearsed")
	clone := mountClone(from, settings)
	defer func() { from.Must(clone.Close()) }()
	awaitManifest(from, "clone", "rehearsed", writeTestRecords(from, clone, "rehearsed", bases))

	c.MustDo("produce", "topic=rehearsed", "records=1000", "batch=65536")
	deleteRecords(from, "rehearsed", bases[2])
	archiveTopics(from, "rehearsed")

	output := target.Tierfs("seed", "--topic", "rehearsed", target.View())
	c.T.Log(output)
	if !strings.Contains(output, from.Status().Volume) {
		c.T.Error("seeding does not name the volume that it has used")
	}
	if got, want := basesOf(target, "rehearsed"), basesOf(from, "rehearsed"); !slices.Equal(got, want) {
		c.T.Fatalf("seeded the segments %v, production has %v", got, want)
	}
	c.MustDo("reassign", "topic=rehearsed", "brokers=2,3")
	wantRecords(c, target, "rehearsed", recoveryRecords+1000-bases[2])
}

// mountClone restores the volume under the name "clone" and mounts it.
func mountClone(f *fixture.Node, settings string) *daemon.Daemon {
	f.T.Helper()
	dir := f.T.TempDir()
	d, err := daemon.New(daemon.Options{
		Binary: fixture.Binary, Dir: f.T.TempDir(), BackingDir: dir, Settings: f.Store.Settings + settings, Env: f.Store.Env,
	})
	f.Must(err)
	f.Tierfs("restore", "--config", d.Config(), "--volume", f.Status().Volume, "--as", "clone", dir)
	// The broker of a clone runs on a copy of the metadata log, so it has production's cluster id.
	about, err := os.ReadFile(filepath.Join(f.View(), "meta.properties"))
	f.Must(err)
	f.Must(os.WriteFile(filepath.Join(dir, "meta.properties"), about, 0o644))
	if err := d.Start(f.Ctx); err != nil {
		f.T.Fatal(err, d.Close())
	}
	return d
}

// writeTestRecords does what the broker of a clone would: it fills the active segment and rolls it.
// It then uploads that segment, and returns the base offsets that the clone has.
func writeTestRecords(f *fixture.Node, clone *daemon.Daemon, topic string, bases []int64) []int64 {
	f.T.Helper()
	active := bases[len(bases)-1]
	log, index, next := segmenttest.Kafka(uint64(active), 50, 100, 100)
	write := func(name string, content []byte) {
		file, err := os.OpenFile(filepath.Join(clone.Mountpoint(), name), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
		f.Must(err)
		defer file.Close()
		_, err = file.Write(content)
		f.Must(err)
		f.Must(file.Sync())
	}
	// This snapshot has no producers: version 1, the checksum, and a count of 0.
	write(fmt.Sprintf("%s-0/%020d.snapshot", topic, next), []byte{0, 1, 0x48, 0x67, 0x4b, 0xc7, 0, 0, 0, 0})
	write(fmt.Sprintf("%s-0/%020d.log", topic, next), nil)
	write(fmt.Sprintf("%s-0/%020d.index", topic, active), index)
	write(fmt.Sprintf("%s-0/%020d.log", topic, active), log)
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		write(name, fmt.Appendf(nil, "0\n1\n%s 0 %d\n", topic, next))
	}
	_, err := clone.Do(f.Ctx, "evict", "--all", clone.Mountpoint())
	f.Must(err)
	return append(slices.Clone(bases), int64(next))
}

// seedOpenTransaction seeds a partition that ends inside a transaction. The new replica joins the
// ISR while the store is unreachable.
func seedOpenTransaction(c *fixture.Cluster, network *proxy.Proxy) {
	from, target := c.Nodes[1], c.Nodes[2]
	createWithTransactions(c, "seeded", "2")
	archiveTopics(from, "seeded")
	c.T.Log(target.Tierfs("seed", "--topic", "seeded", target.View()))
	if bases := basesOf(target, "seeded"); bases[len(bases)-1] <= lastTransaction {
		c.T.Fatalf("the seeded segments %v end before the last transaction", bases)
	}
	from.Must(network.Set(c.Ctx, proxy.Refuse))
	_, err := from.Do(c.Ctx, "reassign", "topic=seeded", "brokers=2,3")
	from.Must(errors.Join(err, network.Set(c.Ctx, proxy.Pass)))
	wantRecords(c, target, "seeded", recoveryRecords-transactionRecords, "isolation=read_committed")

	// If those bytes are missing after all, the thread that reads them must wait for the store.
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/comm", target.Broker.PID()))
	target.Must(err)
	if !slices.ContainsFunc(threads, func(path string) bool {
		name, _ := os.ReadFile(path) // the thread may have ended
		return strings.HasPrefix(string(name), "kafka-3") && layout.GivesUp(strings.TrimSpace(string(name)))
	}) {
		c.T.Error("the broker's metadata thread is not recognized")
	}
}
