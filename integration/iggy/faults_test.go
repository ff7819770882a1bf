//go:build nightly

package iggy

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// newEvicted has a server with 14 segments in topic 1, all but the last evicted.
func newEvicted(t *testing.T, config iggyserver.Config) *mounted {
	t.Helper()
	m := newMounted(t, config, "")
	m.serve()
	m.do(iggyserver.Request{Do: "create", Topic: 1})
	m.send(1, 14_000)
	if got := m.evict(); got < 13 {
		t.Fatalf("%d segments are evicted", got)
	}
	return m
}

// TestStartWaitsForTheStore checks that a startup that needs the store loses nothing while the
// store is unreachable. It covers segments that an older version has evicted, and a startup that
// reads all bytes, as later releases of Iggy do.
func TestStartWaitsForTheStore(t *testing.T) { bothInSoak(t, testStartWaitsForTheStore) }

func testStartWaitsForTheStore(t *testing.T, persisted bool) {
	cases := map[string]bool{"segments of an older version": false}
	if simulated {
		cases["a start that reads all"] = true
	}
	for what, readsAll := range cases {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			m := newEvicted(t, iggyserver.Config{Persisted: persisted, ReadsAll: readsAll})
			m.stop()
			m.must(m.daemon.Stop())
			kept, err := filepath.Glob(filepath.Join(m.partition(1), ".tierfs-start-*"))
			m.must(err)
			if len(kept) < 13 {
				t.Errorf("%d start files", len(kept))
			}
			for _, name := range kept {
				m.must(os.Remove(name))
			}
			m.must(m.daemon.Start(m.ctx))
			back := m.store.blockAll()
			defer back()
			m.store.reads.Store(0)
			m.server, err = launch(m.root, m.config)
			m.must(err)
			wait.Eventually(t, "a read of the store", func() bool { return m.store.reads.Load() > 0 })
			select {
			case <-m.server.Process.Done():
				t.Fatalf("the server has ended: %s", m.server.Log.Tail(5))
			case <-time.After(10 * time.Second): // longer than any other read waits
			}
			back()
			m.must(m.server.Serves(m.ctx))
			m.wantAll(1, 0, 14_000)
			m.stop()
		})
	}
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
	for _, quoted := range []string{m.documented("Error: "), iggy.UnmountedErrors("/var/lib/iggy")[0]} {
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
	if found.Code == 0 || !strings.Contains(found.Stdout+found.Stderr, "without which the broker does not start") {
		t.Errorf("the check says, with status %d: %s%s", found.Code, found.Stdout, found.Stderr)
	}
	m.tierfs("check", "--repair", "--config", m.daemon.Config(), m.config.Dir)
	m.must(m.daemon.Start(m.ctx))
	m.serve()
	m.wantAll(1, 0, 14_000)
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

// TestDamagedIndexes checks that a deep check never advises deleting an index, which Iggy needs to
// start, whether the segment is evicted or local. The repair that it advises must restore all
// messages.
func TestDamagedIndexes(t *testing.T) {
	m := newEvicted(t, iggyserver.Config{})
	m.send(1, 3000)
	starts := m.baseOffsets(1)
	m.stop()
	m.must(m.daemon.Stop())
	for suffix, start := range map[string]uint64{".remote": starts[0], ".log": starts[len(starts)-2]} {
		stem := filepath.Join(m.partition(1), segment.FormatBaseOffset(start))
		_, err := os.Stat(stem + suffix)
		m.must(err)
		index, err := os.ReadFile(stem + ".index")
		m.must(err)
		index[len(index)-8]++ // the position in the last entry
		m.must(os.WriteFile(stem+".index", index, 0o644))
	}
	found, err := m.daemon.Run(m.ctx, "check", "--deep", "--all", "--config", m.daemon.Config(), m.config.Dir)
	m.must(err)
	advice := strings.ReplaceAll(found.Stdout, "do not delete", "")
	if found.Code != 1 || strings.Count(advice, "does not match its segment") != 2 || strings.Count(advice, "check --repair") != 2 ||
		strings.Contains(advice, "delete") || strings.Contains(advice, "remove") {
		t.Errorf("the check says, with status %d: %s%s", found.Code, found.Stdout, found.Stderr)
	}
	m.tierfs("check", "--deep", "--repair", "--config", m.daemon.Config(), m.config.Dir)
	m.must(m.daemon.Start(m.ctx))
	m.serve()
	m.wantAll(1, 0, 17_000)
	m.stop()
}
