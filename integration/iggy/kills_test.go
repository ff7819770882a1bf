//go:build nightly

package iggy

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

// TestKilledDaemon checks that a server and its clients do not notice kills of tierfs, and that the
// metrics count every kill. `tierfs ls` must report the right size for a segment with dirty pages.
func TestKilledDaemon(t *testing.T) {
	for _, writes := range []string{"through", "writeback"} {
		t.Run(writes, func(t *testing.T) {
			t.Parallel()
			m := newMounted(t, iggyserver.Config{Persisted: writes == "through"}, fmt.Sprintf("writes = %q\n", writes))
			m.serve()
			m.do(iggyserver.Request{Do: "create", Topic: 1})
			sent := uint64(0)
			const kills = 3
			for i := range kills {
				m.send(1, 1500)
				m.evict()
				done := make(chan error, 1)
				go func() {
					for range 10 {
						if _, err := m.server.Do(m.ctx, iggyserver.Request{Do: "send", Topic: 1, Count: 100, Batch: 50}); err != nil {
							done <- err
							return
						}
					}
					done <- nil
				}()
				_, err := m.daemon.KillRole(daemon.Serves)
				m.must(err)
				m.must(<-done)
				sent += 2500
				m.wantAll(1, 0, sent)
				m.must(m.daemon.TakenOver(m.ctx, uint64(i+1)))
			}
			if got, err := m.daemon.Metric(m.ctx, "tierfs_takeovers_total"); err != nil || got != kills {
				t.Errorf("the metrics count %v takeovers, %v", got, err)
			}
			m.send(1, 100)
			starts, list := m.baseOffsets(1), m.segments(1)
			seen, err := os.Stat(filepath.Join(m.partition(1), segment.FormatBaseOffset(starts[len(starts)-1])+".log"))
			m.must(err)
			if last := list[len(list)-1]; last.Size != seen.Size() || last.Size == 0 {
				t.Errorf("`tierfs ls` says that the last segment has %d bytes, not %d", last.Size, seen.Size())
			}
			m.stop()
		})
	}
}

// TestKilledServer checks that a server that was killed starts without the store, and has all
// messages that it had written.
func TestKilledServer(t *testing.T) {
	t.Parallel()
	m := newTopic(t, 2500)
	m.must(m.server.Kill())
	m.server = nil
	m.serveWithoutStore()
	m.send(0, 1000)
	m.wantAll(0, 0, 3500)
	m.stop()
}
