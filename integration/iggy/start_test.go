//go:build nightly

package iggy

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

// TestStartWithSeveralHeaders checks that a startup needs no store if the last index entry of a
// segment is followed by many batches, whose headers the server reads one by one.
func TestStartWithSeveralHeaders(t *testing.T) {
	t.Parallel()
	m := newMounted(t, iggyserver.Config{SaveEvery: 500}, "")
	m.serve()
	m.do(iggyserver.Request{Do: "create", Topic: 0})
	for _, batch := range []int{250, 20, 2} {
		for range 3 {
			m.do(iggyserver.Request{Do: "send", Count: 500, Batch: batch})
		}
	}
	if got := m.evict(); got != 4 {
		t.Errorf("%d of 4 segments are evicted", got)
	}
	m.serveWithoutStore()
	m.wantAll(0, 0, 4500)
	m.stop()
}

// TestStartWithEmptyIndex covers a sealed segment with an empty index, which the server reads
// completely at every startup. That segment therefore stays local, without blocking later ones,
// until a repair has rebuilt its index.
func TestStartWithEmptyIndex(t *testing.T) {
	m := newMounted(t, iggyserver.Config{}, "")
	m.tierfs("pause", m.config.Dir) // an upload fails if its index is truncated meanwhile
	m.serve()
	m.do(iggyserver.Request{Do: "create", Topic: 1})
	m.send(1, 4000)
	m.stop()
	m.must(os.Truncate(filepath.Join(m.partition(1), segment.FormatBaseOffset(1000)+".index"), 0))
	m.tierfs("resume", m.config.Dir)
	m.serve()
	if got := m.evict(); got != 3 {
		t.Errorf("%d of 4 segments are evicted", got)
	}
	m.serveWithoutStore()
	m.wantAll(1, 0, 4000)
	m.stop()
	if found := m.findings(); !strings.Contains(found, "check --repair") {
		t.Errorf("the check says: %s", found)
	}
	m.repair()
	if got := m.evict(); got != 4 {
		t.Errorf("%d of 4 segments are evicted after the repair", got)
	}
	m.serveWithoutStore()
	m.wantAll(1, 0, 4000)
	m.stop()
}

// TestRepairOfIndexesThatTheStoreLacks checks that a repair rebuilds the index of an evicted
// segment that was uploaded without a whole entry, whether the file is empty or missing, and the
// next startup needs no store.
func TestRepairOfIndexesThatTheStoreLacks(t *testing.T) {
	m := newMounted(t, iggyserver.Config{}, "")
	m.tierfs("pause", m.config.Dir) // no upload reads an index before or while it is truncated
	m.serve()
	m.do(iggyserver.Request{Do: "create", Topic: 1})
	m.send(1, 3000)
	m.stop()
	m.shell("cd streams/0/topics/1/partitions/0 && mkdir saved && cp *000000.index *001000.index saved/ && truncate -s 0 *000000.index && truncate -s 10 *001000.index")
	m.tierfs("resume", m.config.Dir)
	m.evict()
	m.shell("cd streams/0/topics/1/partitions/0 && mv saved/* . && rmdir saved")
	if got := m.evict(); got != 3 {
		t.Fatalf("%d of 3 segments are evicted", got)
	}
	m.shell("cd streams/0/topics/1/partitions/0 && rm *000000.index && truncate -s 0 *001000.index")
	if found := m.findings(); strings.Count(found, "check --repair") < 2 {
		t.Errorf("the check says: %s", found)
	}
	m.repair()
	m.serveWithoutStore()
	m.wantAll(1, 0, 3000)
	m.stop()
}

// TestGuardAfterACopy checks that a mount and a repair each restore the attribute that protects the
// guard, which cp -a does not copy.
func TestGuardAfterACopy(t *testing.T) {
	m := newMounted(t, iggyserver.Config{}, "")
	m.serve()
	m.do(iggyserver.Request{Do: "create", Topic: 1})
	m.send(1, 2000)
	m.evict()
	m.stop()
	m.must(m.daemon.Stop())
	for _, by := range []string{"mount", "repair"} {
		m.shell("cp -a runtime copy && chattr -i runtime/.tierfs-mount-first && rm -r runtime && mv copy runtime")
		if by == "mount" {
			m.must(m.daemon.Start(m.ctx))
			m.must(m.daemon.Stop())
		} else {
			m.tierfs("check", "--repair", "--config", m.daemon.Config(), m.config.Dir)
		}
		if err := m.tryServe(); err == nil || !strings.Contains(err.Error(), "CannotRemoveRuntimeDirectory") {
			t.Fatalf("after a %s, the server starts on the bare directory: %v", by, err)
		}
	}
}
