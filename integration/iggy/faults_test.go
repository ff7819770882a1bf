//go:build nightly

package iggy

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

// newEvicted has a server with 15 segments in topic 1, all but the last evicted.
func newEvicted(t *testing.T, config iggyserver.Config) *mounted {
	t.Helper()
	m := newMounted(t, config, "")
	m.serve()
	m.do(iggyserver.Request{Do: "create", Topic: 1})
	m.send(1, 14_500)
	if got := m.evict(); got != 14 {
		t.Fatalf("%d segments are evicted", got)
	}
	return m
}

// TestBareDirectory checks that a server running as root does not start on the unmounted backing
// directory, and changes nothing. If it starts anyway, `tierfs check` finds the files that it has
// deleted, and a repair restores them.
func TestBareDirectory(t *testing.T) { bothDurabilities(t, testBareDirectory) }

func testBareDirectory(t *testing.T, persisted bool) {
	m := newEvicted(t, iggyserver.Config{Persisted: persisted})
	m.stop()
	m.must(m.daemon.Stop())
	before := m.names()
	err := m.tryServe()
	if err == nil {
		t.Fatal("the server starts on the bare directory")
	}
	output := strings.ReplaceAll(err.Error(), m.config.Dir, "/var/lib/iggy")
	iggy, err := layout.Find(layout.Iggy, 0)
	m.must(err)
	for _, quoted := range []string{m.documented("Cannot remove "), iggy.UnmountedErrors("/var/lib/iggy")[0]} {
		if !strings.Contains(output, quoted) {
			t.Errorf("tierfs quotes %s, and the server says %s", quoted, output)
		}
	}
	if after := m.names(); !maps.Equal(before, after) {
		t.Errorf("it has changed the directory:\n%v\n%v", before, after)
	}
	guard := filepath.Join(m.config.Dir, "runtime", ".tierfs-mount-first")
	if out, err := exec.Command("chattr", "-i", guard).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	m.restartBare()
	found, err := m.daemon.Run(m.ctx, "check", "--config", m.daemon.Config(), m.config.Dir)
	m.must(err)
	if found.Code == 0 || !strings.Contains(found.Stdout+found.Stderr, "has no index file") {
		t.Errorf("the check says, with status %d: %s%s", found.Code, found.Stdout, found.Stderr)
	}
	m.tierfs("check", "--repair", "--config", m.daemon.Config(), m.config.Dir)
	m.must(m.daemon.Start(m.ctx))
	m.serve()
	m.wantAll(1, 0, 14_500)
	m.stop()
}

// restartBare starts the server on the bare directory and stops it.
func (m *mounted) restartBare() {
	m.t.Helper()
	m.serve()
	m.stop()
	if _, err := os.Stat(filepath.Join(m.partition(1), segment.FormatBaseOffset(0)+".index")); err == nil {
		m.t.Error("it has left the index of an evicted segment")
	}
}

// names lists all files of the topics with their sizes.
func (m *mounted) names() map[string]int64 {
	m.t.Helper()
	all := map[string]int64{}
	m.must(filepath.Walk(filepath.Join(m.config.Dir, "streams"), func(path string, info os.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			all[path] = info.Size()
		}
		return err
	}))
	return all
}

// TestGuardAfterACopy checks that a mount and a repair each restore the attribute that protects the
// guard, which cp -a does not copy.
func TestGuardAfterACopy(t *testing.T) {
	m := newMounted(t, iggyserver.Config{}, "")
	m.serve()
	m.do(iggyserver.Request{Do: "create", Topic: 1})
	m.send(1, 2500)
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
		if err := m.tryServe(); err == nil || !strings.Contains(err.Error(), "Cannot remove runtime directory") {
			t.Fatalf("after a %s, the server starts on the bare directory: %v", by, err)
		}
	}
}

// TestDamagedIndexes checks that the server rebuilds the missing, empty and wrong indexes of evicted segments.
func TestDamagedIndexes(t *testing.T) {
	t.Parallel()
	m := newEvicted(t, iggyserver.Config{})
	m.stop()
	m.shell("cd streams/0/topics/1/partitions/0 && rm *01000.index && truncate -s 0 *02000.index && cp *04000.index *03000.index")
	m.remount()
	m.serve()
	m.wantAll(1, 0, 14_500)
	m.stop()
	m.tierfs("check", "--deep", m.point)
}

// TestLostObjectAtStartup follows the guide for a server that does not start, because it cannot read a segment.
func TestLostObjectAtStartup(t *testing.T) {
	t.Parallel()
	m := newTopic(t, 3500)
	m.take(m.segments(0)[1].Object)
	m.remount()
	if err := m.tryServe(); err == nil {
		t.Fatal("the server starts")
	}
	if found := m.findings(); !strings.Contains(found, "00000000000000001000") {
		t.Errorf("the check does not name the segment: %s", found)
	}

	m.shell("rm streams/0/topics/0/partitions/0/00000000000000001000.*")
	m.follow(m.findings(), "echo ")
	m.serve()
	if got := m.do(iggyserver.Request{Do: "poll", Count: 1 << 30}); got.Count != 2500 || got.Next != 3500 {
		t.Errorf("the topic has %d messages up to offset %d", got.Count, got.Next)
	}
}

// TestGap checks that the check finds the gap for which a single server refuses a partition, and that its
// command brings all other messages back, also for a later restore.
func TestGap(t *testing.T) {
	t.Parallel()
	m := newTopic(t, 5500)
	m.stop()
	m.shell("rm streams/0/topics/0/partitions/0/*2000.*")
	m.serve()
	m.wantRefused(0)

	found := m.findings()
	if !strings.Contains(found, "lacks the offsets 2000 to 2999") {
		t.Errorf("the check says: %s", found)
	}
	m.follow(found, "echo ")
	m.restart()
	m.send(0, 1000)
	if got := m.do(iggyserver.Request{Do: "poll", Count: 1 << 30}); got.Count != 5500 || got.Next != 6500 {
		t.Errorf("the topic has %d messages up to offset %d", got.Count, got.Next)
	}

	m.evict()
	m.unmount()
	m.loseDisk()
	m.restoreAndServe()
	if got := m.do(iggyserver.Request{Do: "poll", Count: 1 << 30}); got.Count != 5000 || got.Next != 6000 {
		t.Errorf("the restored topic has %d messages up to offset %d", got.Count, got.Next)
	}
}
