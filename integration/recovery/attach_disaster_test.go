//go:build nightly

package recovery

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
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
	store := fixture.FSStore(t)
	var lost lostCluster
	if !t.Run("disaster", func(t *testing.T) { lost = loseCluster(t, store) }) {
		return
	}
	t.Run("three nodes", func(t *testing.T) {
		c := fixture.NewCluster(t, 3, fixture.BackupOptions(store, "three"))
		c.Nodes[0].Must(c.Up(c.Ctx))
		s := fixture.NewSite(c.Nodes[0], "three")
		plan := filepath.Join(t.TempDir(), "plan.json")
		s.Must(os.WriteFile(plan, []byte(s.Tierfs(s.AttachArgs(store, "lost", "--generate")...)), 0o600))
		for _, f := range c.Nodes {
			t.Log(f.Tierfs("attach", "--plan", plan, f.View()))
		}
		t.Log(s.Tierfs("attach", "--plan", plan, "--execute"))
		topics := lost.check(s)
		t.Log(s.Tierfs("attach", "--plan", plan, "--execute")) // a repetition changes nothing
		operateAttached(c, s, topics)
	})
	// The first new cluster has deleted and compacted records, which must not affect the second.
	t.Run("one node", func(t *testing.T) {
		o := fixture.BackupOptions(store, "one")
		o.FirstNode = 7
		s := fixture.StartSite(t, o, "one")
		t.Log(s.Tierfs(s.AttachArgs(store, "lost", "--replication-factor", "1", s.View())...))
		topics := lost.check(s)
		s.Must(s.Broker.Kill()) // log recovery must not expose aborted records
		s.Must(s.Broker.Start(s.Ctx))
		for name, l := range topics {
			s.Matches(name, l)
		}
	})
}

// loseCluster runs a cluster and kills all its processes. The disks are deleted when t ends.
func loseCluster(t *testing.T, store rig.Store) lostCluster {
	o := fixture.BackupOptions(store, "lost")
	o.Broker["log.retention.ms"] = "604800000" // the topics inherit it
	c := fixture.NewCluster(t, 3, o)
	c.Nodes[0].Must(c.Up(c.Ctx))
	s := fixture.NewSite(c.Nodes[0], "lost")
	orders := s.Create("orders", 2, 0, "replication=3", "config.max.message.bytes=2000000")
	payments := s.Create("payments", 2, 0, "replication=3")
	profiles := s.Create("profiles", 1, 300, "replication=3")
	quiet := s.Create("quiet", 1, 0, "replication=3") // never has a sealed segment
	lost := lostCluster{ledgers: map[string]*ledger.Ledger{"orders": orders, "payments": payments, "profiles": profiles, "quiet": quiet}}
	for broker := range 2 { // the second round has higher leader epochs
		for _, name := range []string{"orders", "payments", "profiles"} {
			c.MustDo("lead", "topic="+name, fmt.Sprint("broker=", broker+1))
			s.Write(name, lost.ledgers[name], name == "payments", 2400)
		}
	}
	s.Write("quiet", quiet, false, 6)
	c.MustDo("trim", "topic=orders", fmt.Sprint("offset=", ordersStart))
	awaitCleaned(s.Node, "profiles", 1)
	c.Evict()
	lost.billing = s.SavedRead("billing", "orders", orders, 900)
	lost.audit[0] = s.SavedRead("audit", "orders", orders, 10)

	var stops []func()
	for _, name := range []string{"orders", "payments", "profiles"} {
		stops = append(stops, s.Background(name, lost.ledgers[name], name == "payments"))
	}
	open, err := payments.Producer(s.Topic("payments"), true)
	s.Must(err)
	defer open.Close()
	s.BackedUp("payments", payments) // before a transaction blocks the last stable offset
	s.Must(open.Send(s.Ctx, 10))
	open.Abandon()
	s.Must(store.AwaitRecords(s.Ctx, s.ID, "payments", s.Offsets("payments", payments).End))
	for _, name := range []string{"orders", "profiles", "quiet"} {
		s.BackedUp(name, lost.ledgers[name])
	}
	lost.audit[1] = s.Read("audit", "orders", orders, 10).Committed
	s.Must(c.Kill())
	for _, stop := range stops {
		stop()
	}
	return lost
}

// check compares a cluster with the lost one, has new producers write to it, and returns its
// ledgers.
func (lost lostCluster) check(s *fixture.Site) map[string]*ledger.Ledger {
	s.T.Helper()
	topics := map[string]*ledger.Ledger{}
	for name, l := range lost.ledgers {
		topics[name] = s.Attached(name, l, map[string]int64{"orders": ordersStart}[name])
	}
	for _, want := range [][3]string{
		{"orders", "max.message.bytes", "2000000"}, {"orders", "retention.ms", "604800000"}, {"profiles", "cleanup.policy", "compact"},
	} {
		if got := s.Setting(want[0], want[1]); got != want[2] {
			s.T.Errorf("%s has %s=%s; want %s", want[0], want[1], got, want[2])
		}
	}
	// Kafka's own consumer validates leader epochs when it resumes.
	out, err := fixture.Install.Tool(s.Ctx, "org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", s.Bootstrap(), "--topic", "orders",
		"--group", "billing", "--max-messages", "1", "--command-property", "enable.auto.commit=false",
		"--formatter-property", "print.partition=true", "--formatter-property", "print.offset=true", "--formatter-property", "print.value=false")
	s.Must(err)
	at := func(p int32) bool {
		return strings.Contains(out, fmt.Sprintf("Partition:%d\tOffset:%d\n", p, lost.billing[p]))
	}
	if !at(0) && !at(1) {
		s.T.Errorf("Kafka's consumer did not resume at %v:\n%s", lost.billing, out)
	}
	s.Resumes("billing", "orders", topics["orders"], lost.billing)
	for partition, first := range s.Read("audit", "orders", topics["orders"], 1).First {
		if first != lost.audit[0][partition] && first != lost.audit[1][partition] {
			s.T.Errorf("group audit continues partition %d at %d; it had committed %v", partition, first, lost.audit)
		}
	}
	for name, l := range topics {
		s.Write(name, l, name == "payments", 60)
		s.Matches(name, l)
	}
	return topics
}

// operateAttached does to attached topics what operators and Kafka do to any topic.
func operateAttached(c *fixture.Cluster, s *fixture.Site, topics map[string]*ledger.Ledger) {
	use := func(leader int, names ...string) {
		for _, name := range names {
			c.MustDo("lead", "topic="+name, fmt.Sprint("broker=", leader))
			s.Write(name, topics[name], name == "payments", 60)
			s.Matches(name, topics[name])
		}
	}
	// Broker 3 loses its replicas and gets them back from the leader, so it rebuilds the producer
	// state from the batches.
	for _, name := range []string{"orders", "payments"} {
		c.MustDo("reassign", "topic="+name, "brokers=1,2")
		c.MustDo("reassign", "topic="+name, "brokers=1,2,3")
	}
	use(3, "orders", "payments")
	c.Evict()

	s.Must(c.Nodes[1].Broker.Kill())
	s.Must(c.Nodes[1].Broker.Start(c.Ctx))
	c.AwaitInSync()
	use(2, "orders", "payments", "profiles")

	end := s.Offsets("profiles", topics["profiles"]).End[0]
	s.Write("profiles", topics["profiles"], false, 1500)
	awaitCleaned(c.Nodes[1], "profiles", end)
	s.Matches("profiles", topics["profiles"])

	c.MustDo("alter", "topic=orders", "config.retention.bytes=1048576")
	s.Eventually("retention has deleted attached segments", func() (bool, error) {
		o := s.Offsets("orders", topics["orders"])
		return o.Start[0] > ordersStart && o.Start[1] > ordersStart, nil
	})
	c.MustDo("alter", "topic=orders", "config.retention.bytes=-1")
	use(1, "orders")

	for _, f := range c.Nodes {
		f.Tierfs("check", "--deep", f.View())
	}
	c.T.Log(s.Tierfs("rehydrate", "--off", s.View()))
	if remote := s.Status().Segments["remote"]; remote != 0 {
		c.T.Errorf("%d segments are still remote", remote)
	}
	s.Must(s.DropPages())
	use(1, "orders", "payments", "profiles", "quiet")
}
