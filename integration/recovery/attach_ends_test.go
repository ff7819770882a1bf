//go:build nightly

package recovery

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// commit commits a number of transactions, and leaves a further one open if asked to.
func (b *bank) commit(s *fixture.Site, count int, leavesOpen bool) {
	s.T.Helper()
	client := pipelineClient(s, kgo.TransactionalID(b.name))
	defer client.Close()
	write := func() {
		value := fmt.Append(nil, b.committed.Load())
		s.Must(client.BeginTransaction())
		s.Must(client.ProduceSync(s.Ctx, &kgo.Record{Topic: b.topics()[0], Value: value}, &kgo.Record{Topic: b.topics()[1], Value: value}).FirstErr())
	}

	for range count {
		write()
		s.Must(client.EndTransaction(s.Ctx, kgo.TryCommit))
		b.committed.Add(1)
	}
	if leavesOpen {
		write()
	}
}

// TestAttachAfterOrderlyEnd commits transactions after the last recovery point. It then deletes two topics, stops
// the broker, and unmounts.
func TestAttachAfterOrderlyEnd(t *testing.T) {
	t.Parallel()
	fixture.ReserveBrokers(t, 2)
	store := fixture.FSStore(t)
	o := fixture.BackupOptions(store, "lost")
	o.Settings = strings.Replace(o.Settings, `interval = "2 s"`, `interval = "20 s"`, 1)
	o.Broker["log.segment.delete.delay.ms"] = "60000" // Kafka's default
	old := fixture.StartSite(t, o, "lost")

	stopped, deleted := &bank{name: "stopped"}, &bank{name: "deleted"}
	for _, b := range []*bank{stopped, deleted} {
		for _, topic := range b.topics() {
			old.Create(topic, 1, 0)
		}
		b.commit(old, 71, false)
	}
	old.AwaitNewPoint()

	deleted.commit(old, 30, false)
	for _, topic := range deleted.topics() {
		old.Eventually("the last marker is written", func() (bool, error) { return sumOfEnds(old, topic) == 202, nil })
		old.DeleteTopic(topic)
	}
	for _, topic := range deleted.topics() {
		old.Eventually("the last round is stored", func() (bool, error) {
			_, records := catLines(old, topic)
			return records == 101, nil
		})
	}

	old.AwaitNewPoint()
	stopped.commit(old, 30, true)
	old.Must(old.Broker.Stop())
	old.Must(old.Daemon.Stop())

	s := fixture.StartSite(t, fixture.BackupOptions(store, "new"), "new")
	if r, whole, _ := stopped.attach(s, "-latest", "--at", "latest"); r.Code == 0 && whole != 101 {
		t.Errorf("--at latest exits with 0, and has %d of 101 transactions:\n%s", whole, r.Stdout)
	}
	for _, b := range []*bank{stopped, deleted} {
		if r, whole, _ := b.attach(s, ""); r.Code != 0 || whole != 101 {
			t.Errorf("a plain attach exits with %d, and has %d of 101 transactions:\n%s", r.Code, whole, r.Stdout)
		}
	}
}

// TestAttachFindsADecidablePoint loses a cluster whose librdkafka producers commit without a pause. That library
// uses one producer epoch for all its transactions.
func TestAttachFindsADecidablePoint(t *testing.T) {
	t.Parallel()
	fixture.ReserveBrokers(t, 3)
	store := fixture.FSStore(t)
	c := fixture.NewCluster(t, 2, fixture.BackupOptions(store, "lost"))
	c.Nodes[0].Must(c.Up(c.Ctx))
	lost := fixture.NewSite(c.Nodes[0], "lost")
	b := &bank{name: "busy", producers: 4}
	for i, topic := range b.topics() {
		lost.Create(topic, 1, 0, fmt.Sprint("brokers=", i+1))
	}
	lost.AwaitNewPoint()

	ctx, cancel := context.WithCancel(lost.Ctx)
	var producing sync.WaitGroup
	defer producing.Wait()
	defer cancel()
	for n := range b.producers {
		args := []string{"testdata/transfers.py", lost.Bootstrap(), fmt.Sprint(b.name, n)}
		producer := exec.CommandContext(ctx, "python3", append(args, b.topics()...)...)
		producer.Env = append(os.Environ(), "PYTHONPATH=../../build/clients/python")
		lost.Must(producer.Start())
		producing.Go(func() { _ = producer.Wait() }) // it runs until it is killed
	}
	lost.Eventually("transactions are committed", func() (bool, error) { return sumOfEnds(lost, b.topics()[0]) > 10, nil })

	var points []string
	for range 2 * busyPoints {
		points = append(points, timeFlag(lost.AwaitNewPoint().Ended))
	}
	lost.Must(c.Kill())
	cancel()

	s := fixture.StartSite(t, fixture.BackupOptions(store, "new"), "new")
	if r, whole, _ := b.attach(s, ""); r.Code != 0 || whole == 0 {
		t.Errorf("a plain attach exits with %d, and has %d transactions:\n%s", r.Code, whole, r.Stdout)
	}
	for i, at := range points {
		r, _, _ := b.attach(s, fmt.Sprint("-at", i), "--at", at)
		if r.Code != 0 {
			t.Errorf("--at %s exits with %d:\n%s", at, r.Code, r.Stdout)
		}
		t.Logf("point %d decides all transactions: %t", i, !strings.Contains(r.Stdout, "cannot decide"))
	}
}

// TestLostConnectionToKafka loses a cluster whose mount has backed up only the records for a while.
func TestLostConnectionToKafka(t *testing.T) {
	t.Parallel()
	fixture.ReserveBrokers(t, 2)
	properties := filepath.Join(t.TempDir(), "client.properties")
	if err := os.WriteFile(properties, []byte("security.protocol=PLAINTEXT\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	store := fixture.FSStore(t)
	o := fixture.BackupOptions(store, "lost")
	o.Settings += fmt.Sprintf("[kafka]\ncommand_config = %q\n", properties)
	c := fixture.NewCluster(t, 1, o)
	c.Nodes[0].Must(c.Up(c.Ctx))
	lost := fixture.NewSite(c.Nodes[0], "lost")
	orders := lost.Create("orders", 1, 0)
	lost.Write("orders", orders, false, 120)
	lost.AwaitNewPoint()

	lost.Must(os.WriteFile(properties, []byte("security.protocol=SSL\n"), 0o600))
	lost.Eventually("the connection has ended", func() (bool, error) { return lost.Status().Kafka.Error != "", nil })
	ended := time.Now()
	lost.Read("billing", "orders", orders, 100)
	s := fixture.StartSite(t, fixture.BackupOptions(store, "new"), "new")
	lost.EventuallyAfter(announcedLoss, "the announced loss has passed", func() (bool, error) { return time.Since(ended) > announcedLoss, nil })
	lost.Write("orders", orders, false, 60)
	lost.Must(store.AwaitRecords(lost.Ctx, lost.ID, "orders", map[int32]int64{0: 180}))

	for _, source := range [][]string{{lost.View()}, {"--from", store.URL(), "--cluster", lost.ID}} {
		if r, err := lost.Daemon.Run(lost.Ctx, append([]string{"status", "--check"}, source...)...); err != nil || r.Code != 1 {
			t.Errorf("status --check %q exits with %d: %v\n%s", source, r.Code, err, r.Stdout)
		}
	}
	lost.Must(c.Kill())

	r, err := s.Daemon.Run(s.Ctx, s.AttachArgs(store, "lost", s.View())...)
	if err != nil || r.Code != 1 || !strings.Contains(r.Stdout, "incomplete: the settings, group offsets and ACLs") {
		t.Errorf("attach exits with %d: %v\n%s%s", r.Code, err, r.Stdout, r.Stderr)
	}
}
