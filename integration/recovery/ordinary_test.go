//go:build nightly

package recovery

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/ledger"
)

var ordinaryFor = flag.Duration("ordinary", 6*time.Minute, "how long TestOrdinaryOperationPassesAllChecks runs; an hour has the default backup.interval")

// ordinary is a cluster on which nothing goes wrong.
type ordinary struct {
	*fixture.Site
	cluster  *fixture.Cluster
	interval time.Duration // of the backup
	checks   int
}

// TestOrdinaryOperationPassesAllChecks runs long transactions, idle and untiered topics, a rolling restart and a
// reassignment for sixty backup intervals.
func TestOrdinaryOperationPassesAllChecks(t *testing.T) {
	t.Parallel()
	interval := *ordinaryFor / 60
	options := fixture.BackupOptions(fixture.FSStore(t), "own")
	options.Settings = strings.Replace(options.Settings, `interval = "2 s"`, fmt.Sprintf(`interval = "%d s"`, interval/time.Second), 1)
	options.Settings += "[[retention.topic]]\nname = \"scratch-*\"\ntiered_storage = false\n"
	c := fixture.NewCluster(t, 3, options)
	c.Nodes[0].Must(c.Up(c.Ctx))
	o := &ordinary{Site: fixture.NewSite(c.Nodes[0], "own"), cluster: c, interval: interval}

	topics := map[string]*ledger.Ledger{}
	for _, name := range []string{"orders", "payments", "idle", "empty", "scratch-1", "checkpoints"} {
		topics[name] = o.Create(name, 2, 0, "replication=3")
	}
	topics["moving"] = o.Create("moving", 1, 0, "brokers=1,2")
	o.Write("idle", topics["idle"], false, 60)
	o.Write("orders", topics["orders"], false, 60)
	o.Read("billing", "orders", topics["orders"], 10)
	defer o.produce("", time.Second, "orders", "scratch-1", "moving")()
	defer o.produce("short", time.Second, "payments", "payments")()
	o.AwaitNewPoint()
	defer o.produce("long", min(*ordinaryFor/4, 10*time.Minute), "checkpoints", "checkpoints")() // longer than the announced loss

	o.checkFor(12, nil)
	for _, f := range c.Nodes {
		t.Logf("restarting broker %d", c.ID(f))
		o.Must(f.Broker.Stop())
		o.checkFor(1, nil)
		o.Must(f.Daemon.Stop())
		o.checkFor(1, f)
		o.Must(f.Daemon.Start(o.Ctx))
		o.checkFor(1, nil)
		o.Must(f.Broker.Start(o.Ctx))
		c.AwaitInSync()
		o.checkFor(6, nil)
	}
	c.MustDo("reassign", "topic=moving", "brokers=3,2")
	o.checkFor(21, nil)
	t.Logf("%d checks have run", o.checks)
}

// produce writes a record for each of the topics in every period, until stop is called. With a transactional id,
// each period is a transaction.
func (o *ordinary) produce(id string, period time.Duration, topics ...string) (stop func()) {
	ctx, cancel := context.WithCancel(o.Ctx)
	options := []kgo.Opt{kgo.RecordPartitioner(kgo.RoundRobinPartitioner())}
	if id != "" {
		options = append(options, kgo.TransactionalID(id), kgo.TransactionTimeout(15*time.Minute))
	}
	client := pipelineClient(o.Site, options...)
	pace := rate.NewLimiter(rate.Every(period), 1)
	pace.Allow()
	write := func() error {
		for _, topic := range topics {
			if err := client.ProduceSync(ctx, &kgo.Record{Topic: topic}).FirstErr(); err != nil {
				return err
			}
		}
		return pace.Wait(ctx)
	}
	round := write
	if id != "" {
		round = func() error {
			return errors.Join(client.BeginTransaction(), write(), client.EndTransaction(ctx, kgo.TryCommit))
		}
	}

	var running sync.WaitGroup
	running.Go(func() {
		var err error
		for err == nil {
			err = round()
		}
		if ctx.Err() == nil {
			o.T.Errorf("the producer of %q has failed: %v", topics, err)
		}
	})
	return func() {
		cancel()
		running.Wait()
		client.Close()
	}
}

// checkFor runs all checks three times in each of some intervals. unmounted may be nil.
func (o *ordinary) checkFor(intervals int, unmounted *fixture.Node) {
	store := []string{"--from", o.Store.URL(), "--config", o.Daemon.Config()}
	pace := rate.NewLimiter(rate.Every(o.interval/3), 1)
	for range 3 * intervals {
		o.Must(pace.Wait(o.Ctx))
		for _, args := range [][]string{{"status", "--check"}, {"check"}, {"cat", "idle"}, {"cat", "--at", timeFlag(time.Now()), "orders"}} {
			o.check(o.Node, slices.Concat(args, store)...)
		}
		for _, f := range o.cluster.Nodes {
			if f != unmounted {
				o.check(f, "status", "--check", f.View())
			}
		}
	}
}

func (o *ordinary) check(f *fixture.Node, args ...string) {
	o.checks++
	r, err := f.Daemon.Run(o.Ctx, args...)
	o.Must(err)
	if args[0] == "cat" {
		r.Stdout = ""
	}
	if r.Code != 0 {
		o.T.Errorf("at %s, %q exits with %d:\n%s%s", time.Now().Format(time.TimeOnly), args, r.Code, r.Stdout, r.Stderr)
	}
}
