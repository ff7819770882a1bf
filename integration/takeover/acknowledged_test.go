//go:build nightly

package takeover

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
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
				wantRecords(f, topic, p.acked.Load())
			}
		})
	}
}

// TestClusterWriteModes follows a cluster with the README's settings from its first mounts, at which
// no broker responds, through each way in which a broker comes to acknowledge records alone. The steps
// build on each other.
func TestClusterWriteModes(t *testing.T) {
	t.Parallel()
	c := newConnectedCluster(t, 3)
	f := c.Nodes[0]
	c.MustDo("create", "topic=three", "partitions=1", "brokers=1,2,3")
	c.MustDo("create", "topic=two-required", "partitions=1", "brokers=1,2", "config.min.insync.replicas=2")
	c.MustDo("produce", "topic=three", "records=100")
	for _, n := range c.Nodes {
		wantMode(n, "through", "replication is unknown")
	}

	t.Run("a rolling restart", func(t *testing.T) {
		c := c.In(t)
		for _, n := range c.Nodes {
			remount(n)
			wantMode(n, "writeback", "")
			c.AwaitInSync()
		}
		c.Nodes[0].Eventually("no partition is guarded", func() (bool, error) { return f.Status().WritesWhy == "", nil })
	})

	t.Run("two of three brokers are down", func(t *testing.T) {
		f := f.In(t)
		for _, n := range c.Nodes[1:] {
			f.Must(n.Broker.Stop())
		}
		loseMountAfterWindow(f, "three")
	})

	t.Run("a single replica is being reassigned", func(t *testing.T) {
		f := f.In(t)
		f.MustDo("create", "topic=moving", "partitions=1", "brokers=1")
		var move kadm.AlterPartitionAssignmentsReq
		move.Assign("moving", 0, []int32{1, 2, 3})
		moved, err := kadm.NewClient(f.ProducerOf("moving")).AlterPartitionAssignments(f.Ctx, move)
		f.Must(errors.Join(err, moved.Error()))

		awaitGuard(f, "moving-0 has no other in-sync replica")
		loseMountAfterWindow(f, "moving")
	})

	// The guard may miss the last records before a kill, but it fails all later writes.
	t.Run("a single replica arrives", func(t *testing.T) {
		f := f.In(t)
		f.MustDo("create", "topic=single", "partitions=1", "brokers=1")
		awaitGuard(f, "single-0 is not known to have three replicas")

		if p := loseMountUnderLoad(f, "single"); p.late.Load() > 0 {
			t.Errorf("the broker acknowledged %d records that were sent after the mount's death", p.late.Load())
		}
		wantMode(f, "through", "single-0")
	})
}

// TestStoppedFollower kills the daemon and the supervisor of a leader with two replicas and Kafka's default
// min.insync.replicas, after its follower has stopped.
func TestStoppedFollower(t *testing.T) {
	t.Parallel()
	c := newConnectedCluster(t, 2)
	leader, follower := c.Nodes[0], c.Nodes[1]
	c.MustDo("create", "topic=two", "partitions=1", "brokers=1,2")
	remount(leader)
	c.AwaitInSync()

	leader.Must(follower.Broker.Stop())
	p := loseMountUnderLoad(leader, "two")
	wantRecords(leader, "two", p.acked.Load())
	wantMode(leader, "through", "two-0")
}

// newConnectedCluster starts a cluster with the README's settings.
func newConnectedCluster(t *testing.T, brokers int) *fixture.Cluster {
	c := fixture.NewCluster(t, brokers, rig.Options{Store: fixture.FSStore(t), Settings: "[backup]\nenabled = true\n"})
	for _, n := range c.Nodes {
		n.ReplaceSetting("[backup]", fmt.Sprintf("[kafka]\nbootstrap_servers = %q\n[backup]", n.Bootstrap()))
	}
	c.Nodes[0].Must(c.Up(c.Ctx))
	return c
}

func wantMode(n *fixture.Node, mode, why string) {
	n.T.Helper()
	if s := n.Status(); s.Writes != mode || !strings.Contains(s.WritesWhy, why) {
		n.T.Fatalf("the mode is %s because %q; want %s because %q", s.Writes, s.WritesWhy, mode, why)
	}
}

func awaitGuard(n *fixture.Node, why string) {
	n.Eventually("the status says: "+why, func() (bool, error) { return strings.Contains(n.Status().WritesWhy, why), nil })
}

func remount(n *fixture.Node) {
	n.Must(n.Broker.Stop())
	n.Must(n.Daemon.Stop())
	n.Must(n.Daemon.Start(n.Ctx))
	n.Must(n.Broker.Start(n.Ctx))
}

// loseMountAfterWindow kills a mount with the write-back cache two seconds after it has taken some
// records. That is the window which the manual promises.
func loseMountAfterWindow(f *fixture.Node, topic string) {
	wantMode(f, "writeback", "")
	p := startProducer(f, topic)
	p.awaitRecords(600)
	p.stop()

	time.Sleep(2 * time.Second)
	f.Must(f.Daemon.Kill())
	f.Must(f.Broker.Kill())
	f.MustUp()
	wantRecords(f, topic, p.acked.Load())
}

// loseMountUnderLoad kills the daemon and the supervisor while a producer writes, and starts the node again.
func loseMountUnderLoad(f *fixture.Node, topic string) *producer {
	before := endOffset(f, topic)
	p := startProducer(f, topic)
	p.awaitRecords(before + 500)

	f.Must(f.Daemon.Kill())
	p.finish(topic)
	f.Must(f.Broker.Kill())
	f.MustUp()
	return p
}

func wantRecords(f *fixture.Node, topic string, acked int64) {
	f.T.Helper()
	if left := endOffset(f, topic); left < acked {
		f.T.Errorf("%s: %d of %d acknowledged records are left", topic, left, acked)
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
