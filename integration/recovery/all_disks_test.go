//go:build nightly

package recovery

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestAllDisksLost kills two brokers that have transactions, a consumer group and a share group. It
// replaces their disks, and then follows the recovery page.
func TestAllDisksLost(t *testing.T) {
	t.Parallel()
	t.Run("restore", func(t *testing.T) {
		e, start := loseAllDisks(t)
		e.restoreAll(e.failsForTransactions, func() {})
		e.hasEverything()
		shareGroupResumes(e.Site, start)
	})
	t.Run("attach after the restore", func(t *testing.T) {
		e, _ := loseAllDisks(t)
		for _, f := range e.cluster.Nodes {
			e.failsForTransactions(e.follow(f, e.restoreCommand(f)))
		}
		for _, f := range e.cluster.Nodes {
			f.Wipe()
			f.Must(os.RemoveAll(filepath.Join(filepath.Dir(f.Broker.Properties()), "metadata")))
		}
		e.Must(e.cluster.LoseMetadata(fixture.ClusterNamed("second")))
		e.Must(e.cluster.Up(e.Ctx))
		e.Site = fixture.NewSite(e.Node, "second")
		attach := e.guide("A lost cluster", time.Time{})[0]
		output := e.run("(" + attach + `) 2>&1 || echo "exit status $?"`)
		if strings.Contains(output, "exit status") {
			e.run(attach + " " + regexp.MustCompile(`--at \S+`).FindString(output))
		}
		e.hasEverything()
	})
}

func (e *emptiedCluster) failsForTransactions(output string) {
	e.only(output, "may be partial")
	e.only(output, "exit status 1")
}

// loseAllDisks also returns the start offset of the share group.
func loseAllDisks(t *testing.T) (*emptiedCluster, int64) {
	options := fixture.BackupOptions(fixture.FSStore(t), "first")
	options.Settings += fixture.PromptManifests
	options.Broker["offsets.topic.replication.factor"] = "2"
	options.Broker["offsets.topic.num.partitions"] = "2"
	c := fixture.NewCluster(t, 2, options)
	c.Nodes[0].Must(c.Up(c.Ctx))

	e := &emptiedCluster{operator: newOperator(fixture.NewSite(c.Nodes[0], "first")), cluster: c, groups: map[string]int64{"billing": 20}}
	orders := e.Create("orders", 2, 0, "replication=2")
	e.topics = map[string]*ledger.Ledger{"orders": orders}
	e.Write("orders", orders, true, 120)
	e.commit("billing", "orders", map[int32]int64{0: 20, 1: 21})
	start := leaveJobsWaiting(e.Site)
	e.BackedUp("orders", orders)
	e.Must(e.Store.AwaitRecords(e.Ctx, e.ID, jobsTopic, map[int32]int64{0: jobsInAll}))
	e.Create("payments", 2, 0, "replication=2")
	e.saved()
	producer := leaveTransactionOpen(e.Site, "payments")

	e.volumes = map[*fixture.Node]string{}
	for _, f := range c.Nodes {
		e.volumes[f] = f.Status().Volume
	}
	c.MustEach(func(r *rig.Rig) error { return r.Broker.Kill() })
	producer.Close()
	for _, f := range c.Nodes {
		f.Must(f.Daemon.Stop())
		f.Wipe()
	}
	return e, start
}

// leaveTransactionOpen returns once the store has the records of an open transaction in two partitions.
func leaveTransactionOpen(s *fixture.Site, topic string) *kgo.Client {
	client := pipelineClient(s, kgo.TransactionalID(topic), kgo.TransactionTimeout(15*time.Minute))
	s.Must(client.BeginTransaction())
	s.Must(client.ProduceSync(s.Ctx, &kgo.Record{Topic: topic}, &kgo.Record{Topic: topic, Partition: 1}).FirstErr())
	s.Must(s.Store.AwaitRecords(s.Ctx, s.ID, topic, map[int32]int64{0: 1, 1: 1}))
	return client
}
