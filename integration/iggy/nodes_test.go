//go:build !iggyserver && nightly

package iggy

import (
	"crypto/sha256"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// nodes are servers with the same topic 1, each on a volume of its own, all in one bucket. Only
// the simulator writes identical logs without forming a cluster.
type nodes []*mounted

func newNodes(t *testing.T, store *store) nodes {
	t.Helper()
	var all nodes
	for _, config := range []iggyserver.Config{{SaveEvery: 500}, {}, {Persisted: true}} {
		m := newNode(t, store, config, "", "[retention]\ndelete_grace = \"0 s\"\n")
		m.serve()
		m.do(iggyserver.Request{Do: "create", Topic: 1})
		all = append(all, m)
	}
	return all
}

// send gives all nodes the same messages. The first one flushes less often than the others.
func (all nodes) send(count int) {
	for ; count > 0; count -= 500 {
		now := uint64(time.Now().UnixMicro())
		for _, m := range all {
			m.do(iggyserver.Request{Do: "send", Topic: 1, Count: 500, Batch: 125, Time: now})
		}
	}
}

// checksums are the hashes of the topic's files with a suffix.
func (m *mounted) checksums(suffix string) (checksums [][sha256.Size]byte) {
	m.t.Helper()
	paths, err := filepath.Glob(filepath.Join(m.partition(1), "*"+suffix))
	m.must(err)
	for _, path := range paths {
		content, err := os.ReadFile(path)
		m.must(err)
		checksums = append(checksums, sha256.Sum256(content))
	}
	return checksums
}

// want evicts all that may go of a node, and insists on so many segments.
func (m *mounted) want(evicted int) {
	m.t.Helper()
	if got := m.evict(); got != int64(evicted) {
		m.t.Errorf("%d segments are evicted, not %d", got, evicted)
	}
}

const (
	nodeMessages = 5500
	nodeSealed   = 5 // segments that these make, besides the last one
)

// TestThreeNodes checks that replicas in one bucket do not interfere with each other. A node whose
// uploads hang merely evicts nothing, and a node that is killed during an upload repeats it. In the
// end, each node has all messages and deletes only its own objects.
func TestThreeNodes(t *testing.T) {
	t.Parallel()
	store := startStore(t)
	all := newNodes(t, store)
	behind := all[2]
	begun, back := store.blockUpload("/" + behind.volume + "/")
	defer back()
	all.send(nodeMessages)
	if !slices.Equal(all[0].checksums(".log"), all[1].checksums(".log")) || slices.Equal(all[0].checksums(".index"), all[1].checksums(".index")) {
		t.Fatal("replicas have the same logs and other indexes")
	}
	<-begun
	for _, m := range all[:2] {
		m.want(nodeSealed)
	}
	if got := behind.evicted(); got != 0 {
		t.Errorf("%d segments are evicted that are not uploaded", got)
	}
	behind.wantAll(1, 0, nodeMessages)
	behind.must(behind.server.Kill())
	behind.must(behind.daemon.Kill())
	back()
	behind.must(behind.daemon.Start(behind.ctx))
	behind.serve()
	behind.want(nodeSealed)
	for _, m := range all {
		m.remount()
		m.serve()
		m.wantAll(1, 0, nodeMessages)
	}
	all[0].do(iggyserver.Request{Do: "retain", Topic: 1, Count: 2})
	wait.Eventually(all[0].t, "its objects go, and no others", func() bool { return len(store.logs()) == 2*nodeSealed+1 })
	for _, m := range all[1:] {
		m.wantAll(1, 0, nodeMessages)
	}
}

// TestNodesShareSegments checks that replicas with identical logs store each segment once, and that
// no replica loses a segment when another deletes it.
func TestNodesShareSegments(t *testing.T) {
	t.Parallel()
	store := startStore(t)
	store.share = "iggy"
	all := newNodes(t, store)
	all.send(nodeMessages)
	for _, m := range all {
		m.want(nodeSealed)
	}
	if got := store.logs(); len(got) != nodeSealed {
		t.Errorf("%d objects of %d segments: %q", len(got), nodeSealed, got)
	}
	all[0].do(iggyserver.Request{Do: "retain", Topic: 1, Count: 1})
	for _, m := range all[1:] {
		m.remount()
		m.serve()
		m.wantAll(1, 0, nodeMessages)
	}
	if found := all[1].tierfs("check", "--deep", all[1].config.Dir); len(found) == 0 {
		t.Error("the check says nothing")
	}
}

// TestRestoreThreeNodes restores three nodes that share objects and have lost their disks. The one
// that had stopped early gets the later segments of the others, and nothing that they had deleted.
func TestRestoreThreeNodes(t *testing.T) {
	t.Parallel()
	store := startStore(t)
	store.share = "iggy"
	all := newNodes(t, store)
	all.send(3500)
	for _, m := range all {
		m.evict()
	}
	all[2].unmount()
	all[:2].send(2000)
	var want [2]uint64
	for _, m := range all[:2] {
		m.do(iggyserver.Request{Do: "retain", Topic: 1, Count: 5})
		m.evict()
		want = m.sealed(1)
		m.unmount()
	}
	for i, m := range all {
		m.loseDisk()
		m.restoreAndServe("--volume", m.volume)
		if got := m.sealed(1); got != want || want[0] == 0 {
			t.Errorf("node %d has the offsets %d, want %d", i, got, want)
		}
	}
	for _, m := range all {
		m.wantAll(1, want[0], want[1])
	}
}
