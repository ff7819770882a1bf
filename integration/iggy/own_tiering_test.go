//go:build iggyserver && nightly

package iggy

import (
	"os"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestTopicThatIggyTiers checks that tierfs neither uploads the segments of a topic that the server tiers itself,
// nor misses those that the server has evicted. A restore leaves that topic out. tierfs still tiers another topic.
func TestTopicThatIggyTiers(t *testing.T) {
	m := newTopic(t, 2500)
	if !m.isDevelopmentBranch() {
		t.Skip("this server has no tiered storage")
	}
	m.stop()
	m.config.Env = []string{
		"IGGY_TIERED_STORAGE_BACKEND=fs", "IGGY_TIERED_STORAGE_PATH=" + t.TempDir(),
		"IGGY_DATA_MAINTENANCE_MESSAGES_INTERVAL=1s",
	}
	m.config.TopicOptions = map[string]string{"tiered_storage": "true", "local_retention_size": "1 MiB"}
	m.serve()
	m.do(iggyserver.Request{Do: "create", Topic: 1})
	m.send(1, 5500)
	wait.Eventually(t, "the server's own eviction", func() bool {
		_, err := os.Stat(m.segmentFile(1, 2000, ".log"))
		return err != nil
	})

	for _, when := range []string{"after the eviction", "after a new mount"} {
		m.tierfs("evict", "--all", m.point)
		if got := m.store.logs(); len(got) != 2 {
			t.Errorf("%s, the store has %q", when, got)
		}
		m.wantNoProblem(when)
		m.tierfs("check", m.point)
		m.wantAll(0, 0, 2500)
		m.wantAll(1, 0, 5500)
		m.remount()
		m.serve()
	}

	r, err := m.daemon.Run(m.ctx, m.restoreArgs(m.loseMachine()...)...)
	if err != nil || r.Code != 1 || !strings.Contains(r.Stdout+r.Stderr, "Iggy tiers this topic itself") {
		t.Errorf("the restore: %+v, %v", r, err)
	}
	m.must(m.daemon.Start(m.ctx))
	m.serve()
	m.wantAll(0, 0, 2000)
}
