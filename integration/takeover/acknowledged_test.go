//go:build nightly

package takeover

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestAcknowledgedRecords kills the daemon and the supervisor under a single broker with default
// settings, while a producer with acks=all writes. The directory is empty at the first mount. The
// control kills a broker on a plain directory.
func TestAcknowledgedRecords(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"plain directory", "mount"} {
		t.Run(name, func(t *testing.T) {
			f := fixture.NewNode(t, fixture.FSStore(t), rig.Options{Connect: true})
			up, kill := f.MustUp, f.Daemon.Kill
			if name == "plain directory" {
				f.Must(f.Client.Format(f.Ctx, f.Broker))
				up, kill = func() { f.Must(f.Broker.Start(f.Ctx)) }, f.Broker.Kill
			}

			up()
			for _, topic := range []string{"first-mount", "second-mount"} {
				f.MustDo("create", "topic="+topic, "partitions=1")
				p := startProducer(f, topic)
				p.awaitRecords(500)
				f.Must(kill())
				p.finish(topic)

				f.Must(f.Broker.Kill())
				up()
				if left := endOffset(f, topic); left < p.acked.Load() {
					t.Errorf("%s: %d of %d acknowledged records are left", topic, left, p.acked.Load())
				}
			}
		})
	}
}

// TestClusterWriteModes follows a cluster with the README's settings from its first mounts, at which
// no broker responds, through a restart of all brokers, to the arrival of a topic with one replica.
func TestClusterWriteModes(t *testing.T) {
	t.Parallel()
	c := fixture.NewCluster(t, 2, rig.Options{Store: fixture.FSStore(t), Settings: "[backup]\nenabled = true\n"})
	f := c.Nodes[0]
	for _, n := range c.Nodes {
		n.ReplaceSetting("[backup]", fmt.Sprintf("[kafka]\nbootstrap_servers = %q\n[backup]", f.Bootstrap()))
	}
	wantMode := func(n *fixture.Node, mode, why string) {
		t.Helper()
		if s := n.Status(); s.Writes != mode || !strings.Contains(s.WritesWhy, why) {
			t.Fatalf("the mode is %s because %q; want %s because %q", s.Writes, s.WritesWhy, mode, why)
		}
	}

	f.Must(c.Up(c.Ctx))
	c.MustDo("create", "topic=replicated", "partitions=1", "replication=2")
	c.MustDo("produce", "topic=replicated", "records=100")
	for _, n := range c.Nodes {
		wantMode(n, "through", "replication is unknown")
	}

	c.MustEach(func(r *rig.Rig) error { return r.Broker.Stop() })
	c.MustEach(func(r *rig.Rig) error { return r.Daemon.Stop() })
	c.MustEach(func(r *rig.Rig) error { return r.Daemon.Start(c.Ctx) })
	c.MustEach(func(r *rig.Rig) error { return r.Broker.Start(c.Ctx) })
	for _, n := range c.Nodes {
		wantMode(n, "writeback", "")
	}

	c.MustDo("create", "topic=single", "partitions=1", "brokers=1")
	p := startProducer(f, "single")
	defer func() { t.Logf("the producer has reached the offset %d", p.acked.Load()) }()
	p.awaitRecords(500)
	f.Eventually("the status names the partition", func() (bool, error) {
		return strings.Contains(f.Status().WritesWhy, "single-0"), nil
	})
	f.Must(f.Daemon.Kill())
	p.finish("single")
	f.Must(f.Broker.Kill())

	// The last records before the kill may be lost, so the test only logs their number.
	f.MustUp()
	wantMode(f, "through", "single-0")
	t.Logf("%d of %d acknowledged records are left", endOffset(f, "single"), p.acked.Load())
	if p.late.Load() > 0 {
		t.Errorf("the broker acknowledged %d records that were sent after the mount's death", p.late.Load())
	}
}

// producer sends one record at a time with acks=all.
type producer struct {
	node   *fixture.Node
	client *kgo.Client
	acked  atomic.Int64 // the offset after the last acknowledged record
	killed atomic.Bool
	late   atomic.Int64 // acknowledged records that were sent after killed was set

	done chan struct{}
	err  error // set before done is closed
}

func startProducer(f *fixture.Node, topic string) *producer {
	p := &producer{node: f, client: f.ProducerOf(topic), done: make(chan struct{})}
	f.T.Cleanup(p.stop)

	go func() {
		defer close(p.done)
		for {
			late := p.killed.Load()
			r, err := p.client.ProduceSync(f.Ctx, &kgo.Record{Value: make([]byte, 1000)}).First()
			if err != nil {
				p.err = err
				return
			}

			p.acked.Store(r.Offset + 1)
			if late {
				p.late.Add(1)
			}
		}
	}()
	return p
}

func (p *producer) stop() {
	p.client.Close()
	<-p.done
}

func (p *producer) awaitRecords(records int64) {
	p.node.Eventually("records are acknowledged", func() (bool, error) {
		select {
		case <-p.done:
			return false, p.err
		default:
			return p.acked.Load() >= records, nil
		}
	})
}

// finish lets the producer continue after a kill, until the broker has exited for lack of its log
// directory.
func (p *producer) finish(topic string) {
	p.killed.Store(true)
	p.node.Eventually("the broker has exited", func() (bool, error) {
		broker := p.node.Broker.Process()
		return broker == nil || !broker.Running(), nil
	})
	p.stop()
	p.node.T.Logf("%s: %d records acknowledged, %d of them after the kill", topic, p.acked.Load(), p.late.Load())
}

// endOffset returns the number of records in a topic of one partition, by appending another.
func endOffset(f *fixture.Node, topic string) int64 {
	r, err := f.ProducerOf(topic).ProduceSync(f.Ctx, &kgo.Record{}).First()
	f.Must(err)
	return r.Offset
}
