package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// ordersStart is the log start offset of the topic "orders", which is inside a batch.
const ordersStart = 803

// lostCluster is what the clients of a cluster knew when it was destroyed.
type lostCluster struct {
	ledgers map[string]*ledger.Ledger
	// billing has the offsets of a group whose last commit is in the store. The group "audit" has
	// committed again just before the end, so it may resume at either of its two positions.
	billing map[int32]int64
	audit   [2]map[int32]int64
}

// TestAttachAfterDisaster destroys three brokers and their controller under load, and attaches
// their topics to a new cluster of three nodes, and then to a new cluster of one node.
func TestAttachAfterDisaster(t *testing.T) {
	t.Parallel()
	store := fsStore(t)
	var lost lostCluster
	if !t.Run("disaster", func(t *testing.T) { lost = loseCluster(t, store) }) {
		return
	}
	t.Run("three nodes", func(t *testing.T) {
		c := newCluster(t, 3, backupOptions(store, "three"))
		c.nodes[0].must(c.Up(c.ctx))
		s := newSite(c.nodes[0], "three")
		plan := filepath.Join(t.TempDir(), "plan.json")
		s.must(os.WriteFile(plan, []byte(s.tierfs(s.attachArgs(store, "lost", "--generate")...)), 0o600))
		for _, f := range c.nodes {
			t.Log(f.tierfs("attach", "--plan", plan, f.View()))
		}
		t.Log(s.tierfs("attach", "--plan", plan, "--execute"))
		topics := lost.check(s)
		t.Log(s.tierfs("attach", "--plan", plan, "--execute")) // a repetition changes nothing
		operateAttached(c, s, topics)
	})
	// The first new cluster has deleted and compacted records, which must not affect the second.
	t.Run("one node", func(t *testing.T) {
		o := backupOptions(store, "one")
		o.FirstNode = 7
		s := startSite(t, o, "one")
		t.Log(s.tierfs(s.attachArgs(store, "lost", s.View())...))
		topics := lost.check(s)
		s.must(s.Broker.Kill()) // log recovery must not expose aborted records
		s.must(s.Broker.Start(s.ctx))
		for name, l := range topics {
			s.matches(name, l)
		}
	})
}

// loseCluster runs a cluster and kills all its processes. The disks are deleted when t ends.
func loseCluster(t *testing.T, store rig.Store) lostCluster {
	o := backupOptions(store, "lost")
	o.Broker["log.retention.ms"] = "604800000" // the topics inherit it
	c := newCluster(t, 3, o)
	c.nodes[0].must(c.Up(c.ctx))
	s := newSite(c.nodes[0], "lost")
	orders := s.create("orders", 2, 0, "replication=3", "config.max.message.bytes=2000000")
	payments := s.create("payments", 2, 0, "replication=3")
	profiles := s.create("profiles", 1, 300, "replication=3")
	quiet := s.create("quiet", 1, 0, "replication=3") // never has a sealed segment
	lost := lostCluster{ledgers: map[string]*ledger.Ledger{"orders": orders, "payments": payments, "profiles": profiles, "quiet": quiet}}
	for broker := range 2 { // the second round has higher leader epochs
		for _, name := range []string{"orders", "payments", "profiles"} {
			c.do("lead", "topic="+name, fmt.Sprint("broker=", broker+1))
			s.write(name, lost.ledgers[name], name == "payments", 2400)
		}
	}
	s.write("quiet", quiet, false, 6)
	c.do("trim", "topic=orders", fmt.Sprint("offset=", ordersStart))
	s.cleaned("profiles", 1)
	c.evict()
	lost.billing = s.savedRead("billing", "orders", orders, 900)
	lost.audit[0] = s.savedRead("audit", "orders", orders, 10)

	var stops []func()
	for _, name := range []string{"orders", "payments", "profiles"} {
		stops = append(stops, s.background(name, lost.ledgers[name], name == "payments"))
	}
	open, err := payments.Producer(s.topic("payments"), true)
	s.must(err)
	defer open.Close()
	s.backedUp("payments", payments) // before a transaction blocks the last stable offset
	s.must(open.Send(s.ctx, 10))
	open.Abandon()
	s.must(store.AwaitRecords(s.ctx, s.id, "payments", s.offsets("payments", payments).End))
	for _, name := range []string{"orders", "profiles", "quiet"} {
		s.backedUp(name, lost.ledgers[name])
	}
	lost.audit[1] = s.read("audit", "orders", orders, 10).Committed
	s.must(c.Kill())
	for _, stop := range stops {
		stop()
	}
	return lost
}

// cleaned waits until the node's log cleaner has compacted partition 0 of a topic up to an offset.
func (f *fixture) cleaned(topic string, offset int64) {
	f.t.Helper()
	f.eventually("the log cleaner has compacted "+topic, func() (bool, error) {
		text, err := os.ReadFile(filepath.Join(f.View(), "cleaner-offset-checkpoint"))
		if err != nil {
			return false, err
		}
		for line := range strings.Lines(string(text)) {
			if at, ok := strings.CutPrefix(strings.TrimSpace(line), topic+" 0 "); ok {
				n, err := strconv.ParseInt(at, 10, 64)
				return n >= offset, err
			}
		}
		return false, nil
	})
}

// check compares a cluster with the lost one, has new producers write to it, and returns its
// ledgers.
func (lost lostCluster) check(s *site) map[string]*ledger.Ledger {
	s.t.Helper()
	topics := map[string]*ledger.Ledger{}
	for name, l := range lost.ledgers {
		topics[name] = s.attached(name, l, map[string]int64{"orders": ordersStart}[name])
	}
	for _, want := range [][3]string{
		{"orders", "max.message.bytes", "2000000"}, {"orders", "retention.ms", "604800000"}, {"profiles", "cleanup.policy", "compact"},
	} {
		if got := s.setting(want[0], want[1]); got != want[2] {
			s.t.Errorf("%s has %s=%s; want %s", want[0], want[1], got, want[2])
		}
	}
	// Kafka's own consumer validates leader epochs when it resumes.
	out, err := install.Tool(s.ctx, "org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", s.Bootstrap(), "--topic", "orders",
		"--group", "billing", "--max-messages", "1", "--command-property", "enable.auto.commit=false",
		"--formatter-property", "print.partition=true", "--formatter-property", "print.offset=true", "--formatter-property", "print.value=false")
	s.must(err)
	at := func(p int32) bool {
		return strings.Contains(out, fmt.Sprintf("Partition:%d\tOffset:%d\n", p, lost.billing[p]))
	}
	if !at(0) && !at(1) {
		s.t.Errorf("Kafka's consumer did not resume at %v:\n%s", lost.billing, out)
	}
	s.resumes("billing", "orders", topics["orders"], lost.billing)
	for partition, first := range s.read("audit", "orders", topics["orders"], 1).First {
		if first != lost.audit[0][partition] && first != lost.audit[1][partition] {
			s.t.Errorf("group audit continues partition %d at %d; it had committed %v", partition, first, lost.audit)
		}
	}
	for name, l := range topics {
		s.write(name, l, name == "payments", 60)
		s.matches(name, l)
	}
	return topics
}

// operateAttached does to attached topics what operators and Kafka do to any topic.
func operateAttached(c *cluster, s *site, topics map[string]*ledger.Ledger) {
	use := func(leader int, names ...string) {
		for _, name := range names {
			c.do("lead", "topic="+name, fmt.Sprint("broker=", leader))
			s.write(name, topics[name], name == "payments", 60)
			s.matches(name, topics[name])
		}
	}
	// Broker 3 loses its replicas and gets them back from the leader, so it rebuilds the producer
	// state from the batches.
	for _, name := range []string{"orders", "payments"} {
		c.do("reassign", "topic="+name, "brokers=1,2")
		c.do("reassign", "topic="+name, "brokers=1,2,3")
	}
	use(3, "orders", "payments")
	c.evict()

	s.must(c.nodes[1].Broker.Kill())
	s.must(c.nodes[1].Broker.Start(c.ctx))
	c.inSync()
	use(2, "orders", "payments", "profiles")

	end := s.offsets("profiles", topics["profiles"]).End[0]
	s.write("profiles", topics["profiles"], false, 1500)
	c.nodes[1].cleaned("profiles", end)
	s.matches("profiles", topics["profiles"])

	c.do("alter", "topic=orders", "config.retention.bytes=1048576")
	s.eventually("retention has deleted attached segments", func() (bool, error) {
		o := s.offsets("orders", topics["orders"])
		return o.Start[0] > ordersStart && o.Start[1] > ordersStart, nil
	})
	c.do("alter", "topic=orders", "config.retention.bytes=-1")
	use(1, "orders")

	for _, f := range c.nodes {
		f.tierfs("check", "--deep", f.View())
	}
	c.t.Log(s.tierfs("rehydrate", "--off", s.View()))
	if remote := s.status().Segments["remote"]; remote != 0 {
		c.t.Errorf("%d segments are still remote", remote)
	}
	s.must(s.DropPages())
	use(1, "orders", "payments", "profiles", "quiet")
}
