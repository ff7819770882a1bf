//go:build nightly

package iggy

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestLifecycleOnTierfs checks that all of the server's topic operations work on evicted segments as on
// local ones.
func TestLifecycleOnTierfs(t *testing.T) { bothDurabilities(t, testLifecycleOnTierfs) }

func testLifecycleOnTierfs(t *testing.T, persisted bool) {
	for _, writes := range []string{"through", "writeback"} {
		t.Run(writes, func(t *testing.T) {
			m := newMounted(t, iggyserver.Config{Persisted: persisted}, fmt.Sprintf("writes = %q\n", writes))
			m.serve()
			m.runLifecycle(func() {
				if m.evict() == 0 {
					t.Error("nothing is evicted")
				}
			})
			m.stop()
		})
	}
}

// TestSendsWhileTheStoreIsUnreachable checks that producers continue after a restart while many consumers
// of evicted segments wait for an unresponsive store. No send has shown yet that the startup is over. The
// consumers get all messages once the store recovers.
func TestSendsWhileTheStoreIsUnreachable(t *testing.T) {
	bothInSoak(t, func(t *testing.T, persisted bool) {
		// With only streams mounted, tierfs does not see the file that the server writes when it serves.
		for _, point := range []string{".", "streams"} {
			t.Run("mount on "+point, func(t *testing.T) { testSendsWhileTheStoreIsUnreachable(t, persisted, point) })
		}
	})
}

func testSendsWhileTheStoreIsUnreachable(t *testing.T, persisted bool, point string) {
	// With one shard, all topics compete for the same workers.
	w := newWorld(t, iggyserver.Config{Persisted: persisted, Env: []string{"IGGY_SHARDING_CPU_ALLOCATION=1"}})
	w.serve()
	w.stop()
	m := w.mountAt(filepath.Join(w.config.Dir, point), startStore(t), "")
	m.serve()
	m.do(iggyserver.Request{Do: "create", Topic: 0})
	m.do(iggyserver.Request{Do: "create", Topic: 1})
	m.send(1, 14_500)
	if got := m.evict(); got != 14 {
		t.Fatalf("%d segments are evicted", got)
	}
	m.restart()
	m.dropCaches(1)

	back := m.store.blockAll()
	defer back()
	m.store.reads.Store(0)
	var readers sync.WaitGroup
	for i := range 12 {
		readers.Go(func() {
			if _, err := m.server.Do(m.ctx, iggyserver.Request{Do: "poll", Topic: 1, Offset: uint64(i) * 1000, Count: 1}); err != nil {
				t.Error(err)
			}
		})
	}
	wait.Eventually(t, "the reads of the store", func() bool { return m.store.reads.Load() >= 7 })
	if s, err := m.daemon.Status(m.ctx); err != nil || (len(s.BrokerStarts) > 0 && point == ".") {
		t.Errorf("the server still starts: %+v, %v", s.BrokerStarts, err)
	}

	// A send must not wait for the store. A cold read gives up after 9 s.
	for _, topic := range []int{0, 1} {
		if got := m.do(iggyserver.Request{Do: "send", Topic: topic, Count: 100, Batch: 100}); got.Took > 5*time.Second {
			t.Errorf("a send to topic %d takes %v", topic, got.Took)
		}
	}
	back()
	readers.Wait()
	m.wantAllEventually(1, 14_600)
	m.stop()
}

// dropCaches takes a topic's segments out of the kernel's page cache, and all segments out of the chunk cache.
func (m *mounted) dropCaches(topic int) {
	m.t.Helper()
	m.dropPages(topic)
	m.tierfs("cache", "drop", m.point)
}

func (m *mounted) dropPages(topic int) {
	m.t.Helper()
	for _, start := range m.baseOffsets(topic) {
		file, err := os.Open(m.segmentFile(topic, start, ".log"))
		m.must(err)
		m.must(errors.Join(unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED), file.Close()))
	}
}

// wantAllEventually waits until all messages of a topic can be read again.
func (m *mounted) wantAllEventually(topic int, next uint64) {
	m.t.Helper()
	wait.Eventually(m.t, "all messages are back", func() bool {
		return m.do(iggyserver.Request{Do: "poll", Topic: topic, Count: 1 << 30}).Next == next
	})
}

// TestSlowStore checks that consumers get their messages from a slow store as long as they leave
// one worker of their thread's ring free, and that producers continue when there are more
// consumers. Iggy returns an empty response for a failed read, and the consumers retry.
func TestSlowStore(t *testing.T) { bothInSoak(t, testSlowStore) }

func testSlowStore(t *testing.T, persisted bool) {
	m := newMounted(t, iggyserver.Config{Persisted: persisted}, "")
	m.serve()
	m.do(iggyserver.Request{Do: "create", Topic: 1})
	m.send(1, 28_500)
	m.evict()
	m.dropCaches(1)
	poll := func(segment int) uint64 {
		got, err := m.server.Do(m.ctx, iggyserver.Request{Do: "poll", Topic: 1, Offset: uint64(segment) * 1000, Count: 1})
		if err != nil {
			t.Error(err)
		}
		return uint64(got.Count)
	}
	m.store.delay.Store(int64(400 * time.Millisecond))
	var readers sync.WaitGroup
	for i := range min(4*runtime.NumCPU()-1, 7) {
		readers.Go(func() {
			if poll(27-i) == 0 {
				t.Errorf("the poll of segment %d is empty", 27-i)
			}
		})
	}
	readers.Wait()
	const slow = 8 * time.Second // a send that waits for the store takes so long, and one on a busy machine far less
	m.store.delay.Store(int64(slow))
	for i := range 20 {
		readers.Go(func() {
			for m.ctx.Err() == nil && poll(i) == 0 { // testrules: the load of a consumer
				time.Sleep(50 * time.Millisecond)
			}
		})
	}
	for range 20 {
		if got := m.do(iggyserver.Request{Do: "send", Topic: 1, Count: 10, Batch: 10}); got.Took > slow/2 {
			t.Errorf("a send takes %v", got.Took)
		}
		time.Sleep(50 * time.Millisecond) // so that some come when the store has been slow for a while
	}
	m.store.delay.Store(0)
	readers.Wait()
	m.stop()
}
