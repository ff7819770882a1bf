//go:build iggyserver && nightly

package iggy

import (
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// cluster is three real servers whose volumes share their objects.
type cluster []*mounted

// newCluster returns a cluster with a replicated topic 0.
func newCluster(t *testing.T, config iggyserver.Config) (c cluster) {
	t.Helper()
	nodes, err := iggyserver.NewCluster(3)
	if err != nil {
		t.Fatal(err)
	}
	config.Cluster = nodes
	store := startStore(t)
	store.share = "iggy"
	for config.Replica = range 3 {
		c = append(c, newNode(t, store, config, ""))
	}
	c.serve()
	c[0].do(iggyserver.Request{Do: "create", Topic: 0})
	return c
}

// serve starts all nodes at once, because a node serves only with a quorum.
func (c cluster) serve() {
	for _, m := range c {
		var err error
		m.server, err = launch(m.root, m.config)
		m.must(err)
	}
	for _, m := range c {
		m.must(m.server.Serves(m.ctx))
	}
}

// sendAt sends messages to topic 0, which ends at offset from. Only the primary knows that end for certain.
func (m *mounted) sendAt(from uint64, count int) {
	m.t.Helper()
	m.do(iggyserver.Request{Do: "send", Offset: from, Count: count, Batch: 250})
}

// evict waits until each node has uploaded that many segments, and evicts them.
func (c cluster) evict(segments int64) {
	for _, m := range c {
		m.awaitUploads(segments)
	}
	c[0].checkpoint()
	for _, m := range c {
		wait.Eventually(m.t, "the node's checkpoint", func() bool {
			m.tierfs("evict", "--all", m.point)
			return m.evicted() >= segments
		})
	}
}

// awaitCopy waits until the node has the same segments of topic 0 as another one.
func (m *mounted) awaitCopy(of *mounted) {
	m.t.Helper()
	wait.Eventually(m.t, "the node has copied the partition", func() bool {
		if !m.server.Process.Running() {
			m.t.Fatalf("the server has ended: %s", m.server.Log.Tail(5))
		}
		for _, start := range of.baseOffsets(0) {
			want, err := os.ReadFile(of.segmentFile(0, start, ".log"))
			m.must(err)
			if got, _ := os.ReadFile(m.segmentFile(0, start, ".log")); string(got) != string(want) {
				return false
			}
		}
		return true
	})
}

// TestRestoreOneNode restores one of three nodes. It joins, gets the messages that it has missed, and then
// forms a quorum with one other node.
func TestRestoreOneNode(t *testing.T) { bothDurabilities(t, testRestoreOneNode) }

func testRestoreOneNode(t *testing.T, persisted bool) {
	c := newCluster(t, iggyserver.Config{Persisted: persisted})
	c[0].sendAt(0, 3500)
	if persisted { // with and without a checkpoint, the primary helps in different ways
		c.evict(3)
	}
	lost := c[2]
	lost.awaitUploads(3)
	lost.tierfs("evict", "--all", lost.point) // writes the manifests
	flags := lost.loseMachine()
	c[0].sendAt(3500, 1000)

	if out := lost.restoreAndServe(flags...); !strings.Contains(out, "will copy its restored partitions from the other nodes") {
		t.Errorf("the restore says: %s", out)
	}
	lost.awaitCopy(c[0])

	c[0].stop()
	lost.sendAt(4500, 1000)
	lost.wantAll(0, 0, 5500)
	lost.awaitCopy(c[1])
	lost.awaitUploads(5)
	lost.wantNoProblem("after the copy")
	if got := lost.store.logs(); len(got) != 5 {
		t.Errorf("the store has the segments %q", got)
	}
}

// TestRestoreAllNodes follows the guide after the loss of all disks.
func TestRestoreAllNodes(t *testing.T) {
	c := newCluster(t, iggyserver.Config{})
	c[0].sendAt(0, 3500)
	c.evict(3)

	for _, m := range c {
		m.unmount()
	}
	for _, m := range c {
		m.loseDisk()
		m.tierfs(m.restoreArgs("--volume", m.volume)...)
		m.must(m.daemon.Start(m.ctx))
		m.shell(m.documented("find streams "))
	}
	c.serve()
	c[0].sendAt(3000, 1500)
	for _, m := range c {
		m.wantAll(0, 0, 4500)
		m.awaitCopy(c[0])
	}
}

// TestRestoreOneReplica restores a node that has the only replica of a topic, and must not wait for a peer.
func TestRestoreOneReplica(t *testing.T) {
	c := newCluster(t, iggyserver.Config{TopicOptions: map[string]string{"replication_factor": "1"}})
	c[0].sendAt(0, 3500)
	for _, m := range c {
		if _, err := os.Stat(m.partition(0)); err == nil {
			m.awaitUploads(3)
			m.tierfs("evict", "--all", m.point) // writes the manifests
			m.restoreAndServe(m.loseMachine()...)
		}
	}
	c[0].wantAll(0, 0, 3000)
}

// TestUncommittedAcrossRoll lets a primary without a quorum fill a segment and begin the next one. That segment
// reaches the store only after its commit. The server then underestimates the size of the next segment, and does
// not flush it when it is full. Only the records of the write-ahead log show that commit.
func TestUncommittedAcrossRoll(t *testing.T) { bothDurabilities(t, testUncommittedAcrossRoll) }

func testUncommittedAcrossRoll(t *testing.T, persisted bool) {
	c := newCluster(t, iggyserver.Config{
		Persisted: persisted, SaveEvery: 10_000, TopicOptions: map[string]string{"size_of_messages_required_to_save": "64 MiB"},
	})
	primary := c[0]
	primary.sendAt(0, 1500)
	second, err := primary.server.Session(primary.ctx)
	primary.must(err)
	_, err = second.Do(primary.ctx, iggyserver.Request{Do: "send", Offset: 1500, Count: 250, Batch: 250}) // registers the session
	primary.must(err)
	primary.awaitUploads(1)

	c[1:].signal(syscall.SIGSTOP)
	var senders sync.WaitGroup
	defer senders.Wait()
	defer c[1:].signal(syscall.SIGCONT)
	for i, session := range []*iggyserver.Server{primary.server, second} {
		// The sends may time out. The messages are committed in any case.
		offset := 1750 + 250*uint64(i)
		senders.Go(func() {
			_, _ = session.Do(primary.ctx, iggyserver.Request{Do: "send", Offset: offset, Count: 250, Batch: 250})
		})
		wait.Eventually(t, "the uncommitted batch", func() bool {
			info, err := os.Stat(primary.segmentFile(0, offset/1000*1000, ".log"))
			return err == nil && info.Size() > int64(offset%1000+249)*1080
		})
	}

	stored := func() int {
		primary.tierfs("evict", "--all", primary.point)
		return strings.Count(primary.tierfs("cat", "--config", primary.daemon.Config(), "--volume", primary.volume, "0/0"), "\n")
	}
	if got := stored(); got != 1000 {
		t.Errorf("the store has %d messages, of which 1750 are committed", got)
	}

	c[1:].signal(syscall.SIGCONT)
	primary.awaitUploads(2)
	if got := stored(); got != 2000 {
		t.Errorf("the store has %d messages after the commit", got)
	}

	senders.Wait()
	primary.sendAt(2250, 751)
	primary.awaitUploads(3)
	if _, err := os.Stat(primary.segmentFile(0, 3000, ".index")); err == nil {
		t.Error("the server has flushed the segment")
	}

	primary.sendAt(3001, 1250) // completes the index, which the store has only in part
	c.evict(4)
	primary.wantAll(0, 0, 4251)
	primary.wantNoProblem("after the eviction")
	primary.tierfs("check", "--deep", primary.point)
}

func (c cluster) signal(sig syscall.Signal) {
	for _, m := range c {
		m.must(m.server.Process.Signal(sig))
	}
}
