//go:build nightly

package iggy

import (
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestStartWaitsForTheStore checks that a startup loses nothing while the store is unreachable. A restored
// server reads its segments before it opens any for writing.
func TestStartWaitsForTheStore(t *testing.T) { bothInSoak(t, testStartWaitsForTheStore) }

func testStartWaitsForTheStore(t *testing.T, persisted bool) {
	for _, after := range []string{"a stop", "a restore"} {
		t.Run("after "+after, func(t *testing.T) {
			t.Parallel()
			m := newEvicted(t, iggyserver.Config{Persisted: persisted})
			m.unmount()
			end := uint64(14_500)
			if after == "a restore" {
				m.loseDisk()
				m.tierfs(m.restoreArgs()...)
				end = 14_000
			}
			m.must(m.daemon.Start(m.ctx))

			back := m.store.blockAll()
			defer back()
			m.store.reads.Store(0)
			var err error
			m.server, err = launch(m.root, m.config)
			m.must(err)
			wait.Eventually(t, "a read of the store", func() bool { return m.store.reads.Load() > 0 })
			select {
			case <-m.server.Process.Done():
				t.Fatalf("the server has ended: %s", m.server.Log.Tail(5))
			case <-time.After(10 * time.Second): // longer than any other read waits
			}
			if s, err := m.daemon.Status(m.ctx); err != nil || len(s.BrokerStarts) != 1 {
				t.Errorf("the status shows the startups %+v, %v", s.BrokerStarts, err)
			}

			back()
			m.must(m.server.Serves(m.ctx))
			m.wantAll(1, 0, end)
			m.stop()
		})
	}
}

// TestStartBypassesTheCache checks that a startup downloads each byte once, and leaves the chunk cache to the
// consumers. The status says beforehand what a startup needs.
func TestStartBypassesTheCache(t *testing.T) { bothInSoak(t, testStartBypassesTheCache) }

func testStartBypassesTheCache(t *testing.T, persisted bool) {
	t.Parallel()
	m := newEvicted(t, iggyserver.Config{Persisted: persisted})
	m.do(iggyserver.Request{Do: "create", Topic: 0})
	m.send(0, 8500)
	m.evict()
	m.tierfs("cache", "drop", m.point)
	m.remount()
	if status := m.tierfs("status", m.point); !strings.Contains(status, "downloads 23 MiB") {
		t.Errorf("the status does not say what a startup downloads: %s", status)
	}

	m.store.sent.Store(0)
	m.serve()
	s, err := m.daemon.Status(m.ctx)
	m.must(err)
	if sent, evicted := m.store.sent.Load(), s.Bytes["remote"]; sent != evicted {
		t.Errorf("the startup has downloaded %d bytes, and %d are evicted", sent, evicted)
	}

	m.remount() // the cache has finished its writes
	s, err = m.daemon.Status(m.ctx)
	m.must(err)
	if cached := s.Bytes["cache"]; cached > 1<<20 { // the indexes are cached
		t.Errorf("the cache has %d bytes", cached)
	}
}
