//go:build nightly

package recovery

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// A bank commits transactions that write the same value to two topics, whose only replicas are on different brokers.
type bank struct {
	name      string
	producers int
	options   []kgo.Opt

	committed atomic.Int64
	secured   int // the transactions that were committed before a complete point
}

func (b *bank) topics() []string { return []string{b.name + "1", b.name + "2"} }

// transfer commits transactions until ctx ends or the cluster is lost.
func (b *bank) transfer(ctx context.Context, client *kgo.Client, producer int) {
	defer client.Close()
	for n := 0; client.BeginTransaction() == nil; n++ {
		value := fmt.Append(nil, producer, "-", n)
		records := []*kgo.Record{{Topic: b.topics()[0], Value: value}, {Topic: b.topics()[1], Value: value}}
		if client.ProduceSync(ctx, records...).FirstErr() != nil || client.EndTransaction(ctx, kgo.TryCommit) != nil {
			return
		}
		b.committed.Add(1)
	}
}

// attach attaches the bank's topics under new names. It returns the command's result, and counts the transactions
// that a read_committed consumer gets from both topics, and from only one.
func (b *bank) attach(s *fixture.Site, suffix string, flags ...string) (r daemon.Result, whole, partial int) {
	s.T.Helper()
	var names []string
	for _, topic := range b.topics() {
		names = append(names, topic+suffix)
		flags = append(flags, "--topic", topic, "--rename", topic+"="+topic+suffix)
	}
	r, err := s.Daemon.Run(s.Ctx, s.AttachArgs(s.Store, "lost", append(flags, s.View())...)...)
	s.Must(err)
	if !strings.Contains(r.Stdout, "attached 2 topics") {
		s.T.Fatalf("attach %q exits with %d:\n%s%s", flags, r.Code, r.Stdout, r.Stderr)
	}

	whole, partial = countTransfers(s, names)
	s.T.Logf("%s: exit status %d, %d whole and %d partial transactions, %d commit markers added",
		names[0], r.Code, whole, partial, strings.Count(r.Stdout, "committed: "))
	if r.Code == 0 && partial > 0 && suffix != "-split" {
		s.T.Errorf("attach %q exits with 0, and has %d partial transactions:\n%s", flags, partial, r.Stdout)
	}
	return r, whole, partial
}

func countTransfers(s *fixture.Site, topics []string) (whole, partial int) {
	ctx, cancel := context.WithTimeout(s.Ctx, wait.Timeout())
	defer cancel()
	copies := map[string]int{}
	for _, topic := range topics {
		client := pipelineClient(s, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
		defer client.Close()
		for next, end := int64(0), sumOfEnds(s, topic); next < end; {
			fetches := client.PollFetches(ctx)
			s.Must(fetches.Err())
			for _, r := range fetches.Records() {
				next = r.Offset + 1
				if !r.Attrs.IsControl() {
					copies[string(r.Value)]++
				}
			}
		}
	}
	for _, n := range copies {
		if n == len(topics) {
			whole++
		}
	}
	return whole, len(copies) - whole
}

// beforeKIP890 makes a client use one producer epoch for all its transactions.
func beforeKIP890() kgo.Opt {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.Produce.Int16(), 11)
	versions.SetMaxKeyVersion(kmsg.EndTxn.Int16(), 4)
	versions.SetMaxKeyVersion(kmsg.TxnOffsetCommit.Int16(), 4)
	return kgo.MaxVersions(versions)
}

// busyPoints is the number of recovery points that are read while transactions are being committed.
const busyPoints = 10

// TestAttachKeepsTransactionsWhole loses a cluster whose producers commit without a pause.
func TestAttachKeepsTransactionsWhole(t *testing.T) {
	t.Parallel()
	fixture.ReserveBrokers(t, 3)
	store := fixture.FSStore(t)
	current, old := &bank{name: "current", producers: 4}, &bank{name: "old", producers: 1, options: []kgo.Opt{beforeKIP890()}}
	points := loseBanks(t, store, current, old)

	s := fixture.StartSite(t, fixture.BackupOptions(store, "new"), "new")
	if r, whole, _ := current.attach(s, ""); r.Code != 0 || whole < current.secured {
		t.Errorf("a plain attach exits with %d, and has %d of %d transactions:\n%s", r.Code, whole, current.secured, r.Stdout)
	}
	old.attach(s, "")
	for i, at := range points {
		if r, _, _ := current.attach(s, fmt.Sprint("-at", i), "--at", at); r.Code != 0 {
			t.Errorf("--at %s exits with %d:\n%s", at, r.Code, r.Stdout)
		}
		old.attach(s, fmt.Sprint("-at", i), "--at", at)
	}
	if _, _, partial := current.attach(s, "-split", "--split-transactions"); partial == 0 {
		t.Error("the backups of the two brokers do not differ as intended")
	}
}

// loseBanks kills a cluster when one broker's backup is ahead of the other's. It returns the times of complete points.
func loseBanks(t *testing.T, store rig.Store, banks ...*bank) (points []string) {
	c := fixture.NewCluster(t, 2, fixture.BackupOptions(store, "lost"))
	c.Nodes[0].Must(c.Up(c.Ctx))
	s := fixture.NewSite(c.Nodes[0], "lost")

	ctx, cancel := context.WithCancel(s.Ctx)
	var producing sync.WaitGroup
	defer producing.Wait()
	defer cancel()
	for _, b := range banks {
		for i, topic := range b.topics() {
			s.Create(topic, 1, 0, fmt.Sprint("brokers=", i+1))
		}
		for n := range b.producers {
			client := pipelineClient(s, append(b.options, kgo.TransactionalID(fmt.Sprint(b.name, n)))...)
			producing.Go(func() { b.transfer(ctx, client, n) })
		}
		s.Eventually("transactions are committed", func() (bool, error) { return b.committed.Load() > 0, nil })
	}

	for range busyPoints {
		for _, b := range banks {
			b.secured = int(b.committed.Load())
		}
		points = append(points, timeFlag(s.AwaitNewPoint().Ended))
	}
	for _, b := range banks {
		for _, topic := range b.topics() {
			s.Must(store.AwaitRecords(s.Ctx, s.ID, topic, map[int32]int64{0: sumOfEnds(s, topic)}))
		}
	}

	c.Nodes[1].Tierfs("pause", c.Nodes[1].View())
	for _, b := range banks {
		s.Must(store.AwaitRecords(s.Ctx, s.ID, b.topics()[0], map[int32]int64{0: sumOfEnds(s, b.topics()[0]) + 20}))
	}
	cancel()
	producing.Wait()
	s.Must(c.Kill())
	return points
}
