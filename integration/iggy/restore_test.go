//go:build ci

package iggy

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
)

// changeTopics gives each of the topics 0 to 4 another scenario, and evicts all that may go. The
// objects of the deleted messages stay in the store. It returns the sealed offsets of each topic.
func (m *mounted) changeTopics() map[int][2]uint64 {
	m.t.Helper()
	m.send(0, 2000)
	m.recreate(1)
	m.send(1, 1500)
	m.do(iggyserver.Request{Do: "retain", Topic: 2, Count: 2})
	m.recreate(3)
	m.do(iggyserver.Request{Do: "delete", Topic: 4})
	m.evict()
	want := map[int][2]uint64{}
	for _, topic := range []int{0, 1, 2, 3} {
		want[topic] = m.sealed(topic)
	}
	return want
}

func (m *mounted) fillTopics() {
	m.t.Helper()
	m.serve()
	for topic := range 5 {
		m.do(iggyserver.Request{Do: "create", Topic: topic})
		m.send(topic, 3500)
	}
	m.evict()
}

// wantTopics checks that each topic has exactly these messages, and accepts more across a restart.
func (m *mounted) wantTopics(want map[int][2]uint64) {
	m.t.Helper()
	if _, err := os.Stat(m.partition(4)); !os.IsNotExist(err) {
		m.t.Errorf("the deleted topic: %v", err)
	}
	for topic, offsets := range want {
		if got := m.oldest(topic); got != offsets[0] {
			m.t.Errorf("topic %d begins at offset %d, want %d", topic, got, offsets[0])
		}
		m.send(topic, 1500)
	}
	m.evict()
	m.restart()
	for topic, offsets := range want {
		m.wantAll(topic, offsets[0], offsets[1]+1500)
	}
}

// TestRestoreLostDisk checks that a node whose disk is lost serves all uploaded messages again, and
// none that were deleted.
func TestRestoreLostDisk(t *testing.T) {
	t.Parallel()
	m := newMounted(t, iggyserver.Config{}, "")
	m.fillTopics()
	want := m.changeTopics()
	offset := filepath.Join(m.partition(0), iggyserver.GroupFile)
	m.must(os.WriteFile(offset, iggyserver.EncodeOffset(7), 0o644))
	m.unmount()
	m.loseDisk()
	m.restoreAndServe()
	if got, err := os.ReadFile(offset); err != nil || !bytes.Equal(got, iggyserver.EncodeOffset(7)) {
		t.Errorf("the group's offset is %q, %v", got, err)
	}
	m.wantTopics(want)
}

// TestRestoreOlder checks that a snapshot of the disk gets the later messages, deletions
// and metadata.
func TestRestoreOlder(t *testing.T) {
	t.Parallel()
	m := newMounted(t, iggyserver.Config{}, "")
	m.fillTopics()
	m.unmount()
	snapshot := filepath.Join(m.root, "snapshot")
	m.must(exec.CommandContext(m.ctx, "cp", "-a", m.config.Dir, snapshot).Run())
	m.must(m.daemon.Start(m.ctx))
	m.serve()
	want := m.changeTopics()
	want[2] = [2]uint64{want[2][0], 3500} // the snapshot has its active segment
	m.unmount()
	m.loseDisk()
	m.must(exec.CommandContext(m.ctx, "cp", "-a", snapshot+"/.", m.config.Dir).Run())
	if out := m.restoreAndServe("--older"); !strings.Contains(out, "topics/4/partitions/0 is removed") {
		t.Errorf("the output does not name the deleted topic: %s", out)
	}
	m.wantTopics(want)
}
