package integration

import (
	"bytes"
	"fmt"
	"maps"
	"math/big"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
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
// history. The cases share a cluster, and each has a topic of its own. The client compares every
// record that it reads with what it produced.
func TestRecoveryWithBrokers(t *testing.T) {
	t.Parallel()
	store, network := faultyStore(t)
	broker := maps.Clone(clusterBroker)
	broker["transaction.abort.timed.out.transaction.cleanup.interval.ms"] = "3600000"
	settings := "[retention]\n" + longGrace + "\n" + described
	c := newCluster(t, 3, rig.Options{Store: store, Settings: settings, Broker: broker})
	c.nodes[0].must(c.Up(c.ctx))
	// Seeding comes first, while the cluster is intact.
	t.Run("plant beside a drill", func(t *testing.T) { c.in(t).seedsBesideDrill(settings) })
	t.Run("plant an open transaction", func(t *testing.T) { c.in(t).seedsOpenTransaction(network) })
	t.Run("restore", func(t *testing.T) { c.in(t).restoresFromGroup() })
}

// fill creates a topic of one partition on the given brokers and produces recoveryRecords.
func (c *cluster) fill(topic, brokers string, produce ...string) {
	c.t.Helper()
	c.do("create", "topic="+topic, "brokers="+brokers, "min=1000", "max=3000", "config.segment.bytes=1048576")
	c.do("produce", append([]string{"topic=" + topic, fmt.Sprint("records=", recoveryRecords), "batch=65536"}, produce...)...)
}

func (c *cluster) fillWithTransactions(topic, brokers string) {
	c.t.Helper()
	c.fill(topic, brokers, "mode=txn", fmt.Sprint("txn=", transactionRecords), "abort=2")
}

// wantRecords reads a topic from its log start, with the broker as its leader.
func (c *cluster) wantRecords(f *fixture, topic string, want int64, consume ...string) {
	c.t.Helper()
	c.do("lead", "topic="+topic, fmt.Sprint("broker=", c.id(f)))
	if got := c.do("consume", append([]string{"topic=" + topic, "from=start"}, consume...)...).Int("records"); got != want {
		c.t.Errorf("broker %d has %d records of %s, want %d", c.id(f), got, topic, want)
	}
}

// baseOffsets returns those of the segments in a directory, ascending.
func (f *fixture) baseOffsets(dir string) (bases []int64) {
	f.t.Helper()
	entries, err := os.ReadDir(dir)
	f.must(err)
	for _, e := range entries {
		if stem, suffix, _ := strings.Cut(e.Name(), "."); suffix == "log" || suffix == "remote" {
			base, err := strconv.ParseInt(stem, 10, 64)
			f.must(err)
			bases = append(bases, base)
		}
	}
	return bases
}

// bases returns the base offsets of partition 0 of a topic. The last is the active segment's.
func (f *fixture) bases(topic string) []int64 {
	f.t.Helper()
	return f.baseOffsets(filepath.Join(f.View(), topic+"-0"))
}

// manifests decodes the manifests of a volume whose keys contain name and end in suffix.
func manifests[M storefmt.Manifest | storefmt.VolumeManifest](f *fixture, volume, name, suffix string) (all []M) {
	f.t.Helper()
	keys, err := f.store.Objects("tierfs/"+volume+"/"+backing.StateDir+"/"+name, suffix)
	f.must(err)
	for key := range keys {
		raw, err := os.ReadFile(filepath.Join(f.store.Root, key))
		if os.IsNotExist(err) {
			continue // the server is replacing it
		}
		f.must(err)
		m, err := storefmt.DecodeManifest[M](raw)
		f.must(err)
		all = append(all, m)
	}
	return all
}

// awaitManifest waits until a volume's manifests describe a topic's segments between these bases.
func (f *fixture) awaitManifest(volume, topic string, bases []int64) {
	f.t.Helper()
	f.eventually("volume "+volume+" has described "+topic, func() (bool, error) {
		listed := slices.ContainsFunc(manifests[storefmt.VolumeManifest](f, volume, "", "manifest"), func(m storefmt.VolumeManifest) bool {
			return slices.Contains(slices.Collect(maps.Values(m.Partitions)), topic+"-0")
		})
		return listed && slices.ContainsFunc(manifests[storefmt.Manifest](f, volume, "manifest-", ""), func(m storefmt.Manifest) bool {
			return m.Path == topic+"-0" && len(m.Records) == len(bases)-1 && int64(m.Next) == bases[len(bases)-1]
		}), nil
	})
}

// archive uploads and evicts the sealed segments, and waits for the manifests of these topics.
func (f *fixture) archive(topics ...string) {
	f.t.Helper()
	for _, topic := range topics {
		f.eventually("the sealed segments of "+topic+" are evicted", func() (bool, error) {
			if len(keep(f.remote(), topic+"-0/")) != len(f.bases(topic))-1 {
				f.evict()
			}
			return len(keep(f.remote(), topic+"-0/")) == len(f.bases(topic))-1, nil
		})
		f.awaitManifest(f.status().Volume, topic, f.bases(topic))
	}
}

// deleteRecords deletes the records below an offset, and waits until the volume's manifest has it.
func (f *fixture) deleteRecords(topic string, offset int64) {
	f.t.Helper()
	f.do("trim", "topic="+topic, fmt.Sprint("offset=", offset))
	f.eventually("the broker has deleted the segments below the log start", func() (bool, error) {
		bases := f.bases(topic)
		return len(bases) == 1 || bases[1] > offset, nil
	})
	volume, line := f.status().Volume, fmt.Appendf(nil, "\n%s 0 %d\n", topic, offset)
	if bases := f.bases(topic); bases[0] == offset { // Kafka leaves such a log start out of its checkpoint
		f.awaitManifest(volume, topic, bases)
		return
	}
	f.eventually("the manifest has the log start of "+topic, func() (bool, error) {
		return slices.ContainsFunc(manifests[storefmt.VolumeManifest](f, volume, "", "manifest"), func(m storefmt.VolumeManifest) bool {
			return bytes.Contains(m.Files["log-start-offset-checkpoint"], line)
		}), nil
	})
}

// loseSegment removes every upload of a segment from the bucket, but not the references. It also
// removes the claim, or another replica would wait for its expiry before it uploads again.
func (f *fixture) loseSegment(topic string, base int64) {
	f.t.Helper()
	objects := f.objects(fmt.Sprintf("/%s-0/%020d-", topic, base))
	if len(objects) == 0 {
		f.t.Fatalf("segment %d of %s is not in the store", base, topic)
	}
	for key := range objects {
		if !strings.HasSuffix(key, ".ref") {
			f.must(os.RemoveAll(filepath.Join(f.store.Root, key)))
		}
	}
}

// lostBroker is what is known about broker 1 when its disk is lost.
type lostBroker struct {
	*cluster
	volume   string
	bases    map[string][]int64 // by topic, what a restore must bring back
	open     []byte             // the log of topic "open"
	produced int64              // the records of topic "load"
}

// loseBroker builds the history of each topic, and then destroys the disk of broker 1 under load.
func (c *cluster) loseBroker() *lostBroker {
	lost, other := c.nodes[0], c.nodes[1]
	l := &lostBroker{cluster: c, volume: lost.status().Volume, bases: map[string][]int64{}}
	c.fill("vanished", "1,2")
	c.fill("trimmed", "1,2")
	c.fill("emptied", "1")
	c.fill("gap", "1")
	c.fill("load", "1,2,3")
	c.fillWithTransactions("open", "1")
	c.wantRecords(lost, "open", recoveryRecords-transactionRecords, "isolation=read_committed")
	c.inSync()
	l.open = lost.wholeLog("open-0")
	lost.archive("vanished", "trimmed", "emptied", "gap", "open", "load")
	l.bases["vanished"], l.bases["open"] = lost.bases("vanished"), lost.bases("open")

	// The other replica still has the two oldest segments, and uploads them again under new keys.
	for _, base := range l.bases["vanished"][:2] {
		lost.loseSegment("vanished", base)
	}
	other.archive("vanished")
	lost.loseSegment("gap", lost.bases("gap")[2])
	lost.deleteRecords("trimmed", recoveryRecords/2)
	lost.deleteRecords("emptied", recoveryRecords) // beyond the last upload

	// The replicas take turns, so broker 1 dies with references to only some of these segments.
	load := lost.Go("produce", "topic=load", "batch=65536", "rate=2000")
	lost.must(load.Acked(c.ctx, recoveryRecords))
	lost.must(lost.Broker.Kill())
	lost.must(lost.Daemon.Kill())
	lost.must(unix.Unmount(lost.View(), unix.MNT_DETACH))
	lost.wipe()
	lost.must(load.More(c.ctx, recoveryRecords/2))
	reply, err := load.Stop(c.ctx)
	lost.must(err)
	l.produced = recoveryRecords + reply.Int("acked")
	other.archive("load")
	l.bases["load"] = other.bases("load")
	return l
}

func (c *cluster) restoresFromGroup() {
	l, f := c.loseBroker(), c.nodes[0]
	r, err := f.Daemon.Run(c.ctx, "restore", "--config", f.Daemon.Config(), "--volume", l.volume, "--take-ownership", f.BackingDir)
	f.must(err)
	said := r.Stdout + r.Stderr
	c.t.Log(said)
	if _, err := os.Stat(filepath.Join(f.BackingDir, "gap-0")); r.Code != 1 || !strings.Contains(said, "gap-0") || !os.IsNotExist(err) {
		c.t.Errorf("exit status %d; the partition with a gap must be named and left out: %v", r.Code, err)
	}
	// This precedes the broker's start, because replication would hide a log that ends too early.
	for topic, want := range l.bases {
		if got := f.baseOffsets(filepath.Join(f.BackingDir, topic+"-0")); !slices.Equal(got, want) {
			c.t.Errorf("%s has the segments %v, want %v", topic, got, want)
		}
	}
	if c.t.Failed() {
		return
	}
	f.must(f.Up(c.ctx))
	c.inSync()
	c.wantRecords(f, "load", l.produced)
	c.wantRecords(f, "vanished", recoveryRecords)
	c.wantRecords(c.nodes[1], "vanished", recoveryRecords)
	c.wantRecords(f, "trimmed", recoveryRecords/2)
	c.do("served", "topic=emptied")
	c.do("produce", "topic=emptied", "records=10")
	c.wantRecords(f, "emptied", 10)
	l.abortsOpenTransaction(said)
}

// abortCommand matches the arguments of the command that restore prints for an open transaction.
var abortCommand = regexp.MustCompile(`kafka-transactions\.sh .*(abort --topic open --partition 0 --start-offset (\d+))`)

// abortsOpenTransaction runs the printed command, after which read_committed consumers continue.
func (l *lostBroker) abortsOpenTransaction(said string) {
	f := l.nodes[0]
	producer := new(big.Int).SetBytes(l.open[43:51]) // the producer id of the first batch
	command := abortCommand.FindStringSubmatch(said)
	named := regexp.MustCompile(fmt.Sprintf(`producer %d\b`, producer)).MatchString(said)
	if command == nil || command[2] != fmt.Sprint(lastTransaction) || !named {
		l.t.Fatalf("restore does not name the transaction of producer %d at offset %d", producer, lastTransaction)
	}
	if log := f.wholeLog("open-0"); !bytes.HasPrefix(l.open, log) {
		l.t.Errorf("the restored log of %d bytes is not the beginning of the original", len(log))
	}
	l.do("served", "topic=open")
	// The client requires the log to grow beyond its old end.
	l.do("produce", "topic=open", fmt.Sprint("records=", transactionRecords), "batch=65536")
	args := append([]string{"--bootstrap-server", f.Broker.Bootstrap()}, strings.Fields(command[1])...)
	_, err := install.Tool(l.ctx, "org.apache.kafka.tools.TransactionsCommand", args...)
	f.must(err)
	// The client's record has the last transaction as committed, so only the count can be compared.
	l.wantRecords(f, "open", 2*transactionRecords, "isolation=read_committed", "compare=no")
}
