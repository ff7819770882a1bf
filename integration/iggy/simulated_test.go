//go:build !iggyserver && nightly

package iggy

import (
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
)

// The tests in this file need what only the simulator offers: segments below 1 MiB, batches at exact
// positions, the file operations of a cluster, or the format of a later release.

// shapes are how many messages there are in each batch of a topic, by its number. They decide which
// pages a start reads, and what the kernel reads ahead.
var shapes = []int{1, 2, 3, 4, 5, 7, 12, 30}

// fill sends the given number of 64 KiB segments to each topic, in three flushes each.
func (m *mounted) fill(segments int) {
	m.t.Helper()
	var all sync.WaitGroup
	for topic, batch := range shapes {
		m.do(iggyserver.Request{Do: "create", Topic: topic})
		all.Go(func() {
			for range 3 * segments {
				if _, err := m.server.Do(m.ctx, iggyserver.Request{Do: "send", Topic: topic, Count: 24, Batch: batch}); err != nil {
					m.t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}

// TestStartWithoutStore checks that a startup over evicted segments succeeds while the store is
// unreachable, and that all messages are readable afterwards. The long form of the tests uses a
// thousand segments.
func TestStartWithoutStore(t *testing.T) { bothDurabilities(t, testStartWithoutStore) }

func testStartWithoutStore(t *testing.T, persisted bool) {
	segments := 12
	if soak {
		segments = 126
	}
	m := newMounted(t, iggyserver.Config{Persisted: persisted, SegmentSize: 64 << 10}, "")
	m.serve()
	m.fill(segments)
	if got := m.evict(); got < int64(len(shapes)*(segments-1)) {
		t.Fatalf("%d segments are evicted", got)
	}
	m.stop()
	m.must(m.daemon.Stop())
	back := m.store.blockAll()
	m.store.reads.Store(0)
	m.must(m.daemon.Start(m.ctx))
	began := time.Now()
	m.serve()
	t.Logf("the server serves after %v", time.Since(began))
	if got := m.store.reads.Load(); got != 0 {
		t.Errorf("%d GETs of segments", got)
	}
	back()
	for topic := range shapes {
		m.wantAll(topic, 0, uint64(3*segments*24))
	}
	if fenced, _ := filepath.Glob(filepath.Join(m.config.Dir, "streams/0/topics/*/partitions/*.fenced.*")); len(fenced) > 0 {
		t.Errorf("partitions are set aside: %v", fenced)
	}
	m.stop()
}

// TestStartWithHeadersOnAdjacentPages checks that a startup needs no store wherever the batch
// headers after the last index entry are. The kernel reads ahead when they are on adjacent pages.
func TestStartWithHeadersOnAdjacentPages(t *testing.T) {
	m := newMounted(t, iggyserver.Config{SegmentSize: 256 << 10}, "")
	m.serve()
	m.do(iggyserver.Request{Do: "create", Topic: 1})
	next := uint64(0)
	for lead := 100; lead < 104; lead++ { // moves the headers within their pages
		for _, batches := range [][]int{{3, 200}, {1, 200}, {4, 4, 4, 200}, {4, 12, 40, 70, 200}, {3, 3, 3, 3, 3, 3, 60, 400}} {
			m.do(iggyserver.Request{Do: "send", Topic: 1, Count: lead, Batch: lead})
			next = m.do(iggyserver.Request{Do: "send", Topic: 1, Batches: batches}).Next
		}
	}
	if got := m.evict(); got != 20 {
		t.Fatalf("%d segments are evicted", got)
	}
	m.serveWithoutStore()
	m.wantAll(1, 0, next)
	m.stop()
}

// TestStartAfterBackupAndRestore checks that start files follow their segments through the hard
// links of the server's backup.
func TestStartAfterBackupAndRestore(t *testing.T) {
	m := newMounted(t, iggyserver.Config{}, "")
	m.serve()
	m.do(iggyserver.Request{Do: "create", Topic: 1})
	m.send(1, 3000)
	m.evict()
	m.do(iggyserver.Request{Do: "backup", Topic: 1})
	m.do(iggyserver.Request{Do: "restore", Topic: 1})
	m.serveWithoutStore()
	m.wantAll(1, 0, 3000)
	m.stop()
}

// TestIdempotentProducer checks that segments with the batch headers of idempotent producers
// verify, are evicted and can be read.
func TestIdempotentProducer(t *testing.T) {
	m := newMounted(t, iggyserver.Config{Idempotent: true}, "")
	m.serve()
	m.do(iggyserver.Request{Do: "create", Topic: 1})
	m.send(1, 3000)
	if got := m.evict(); got != 3 {
		t.Errorf("%d of 3 segments are evicted", got)
	}
	m.serveWithoutStore()
	m.wantAll(1, 0, 3000)
	m.stop()
	m.tierfs("check", "--deep", m.config.Dir)
}

// TestLinkedSegmentsStay checks that a segment with a hard link from the server's write-ahead log
// or a backup stays local, as do all later segments. It can be evicted once the links are gone.
func TestLinkedSegmentsStay(t *testing.T) { bothDurabilities(t, testLinkedSegmentsStay) }

func testLinkedSegmentsStay(t *testing.T, persisted bool) {
	m := newMounted(t, iggyserver.Config{Persisted: persisted}, "")
	m.serve()
	m.do(iggyserver.Request{Do: "create", Topic: 1})
	m.send(1, 3000)
	m.do(iggyserver.Request{Do: "backup", Topic: 1})
	m.send(1, 3000)
	if got := m.evict(); got != 0 {
		t.Errorf("%d segments are evicted", got)
	}
	m.do(iggyserver.Request{Do: "restore", Topic: 1})
	if got := m.evict(); got != 3 {
		t.Errorf("%d segments are evicted when they have one name", got)
	}
	m.wantAll(1, 0, 4000) // the last segment has grown while it was linked
	m.stop()
}
