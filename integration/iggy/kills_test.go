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

// TestKilledServer checks that a killed server keeps the same messages as on a plain directory. Unless the topic is
// persisted, the server then truncates one uploaded segment and removes two, and continues at a later offset.
func TestKilledServer(t *testing.T) { bothDurabilities(t, testKilledServer) }

func testKilledServer(t *testing.T, persisted bool) {
	t.Parallel()
	crash := func(w *world, awaitUploads func()) (kept int) {
		w.serve()
		w.do(iggyserver.Request{Do: "create", Topic: 0})
		w.send(0, 2500)
		w.checkpoint()
		w.send(0, 3000)
		awaitUploads()
		w.kill()

		w.serve()
		send := iggyserver.Request{Do: "send", Count: 1500, Batch: 250}
		if !persisted {
			send.Offset = w.sealed(0)[1]
		}
		w.do(send)
		return w.do(iggyserver.Request{Do: "poll", Count: 1 << 30}).Count
	}
	config := iggyserver.Config{Persisted: persisted}
	want := crash(newWorld(t, config), func() {})

	m := newMounted(t, config, "")
	if got := crash(m.world, func() { m.awaitUploads(5) }); got != want || (want == 7000) != persisted {
		t.Errorf("the topic has %d messages, and %d on a plain directory", got, want)
	}
	m.awaitUploads(int64(len(m.baseOffsets(0)) - 1))
	m.evict()
	m.wantNoProblem("after the crash")

	sealed := want - want%1000
	if !persisted {
		sealed = want - 500
	}
	m.unmount()
	m.loseDisk()
	m.restoreAndServe()
	if got := m.do(iggyserver.Request{Do: "poll", Count: 1 << 30}).Count; got != sealed {
		t.Errorf("the restored topic has %d messages, want %d", got, sealed)
	}
}
