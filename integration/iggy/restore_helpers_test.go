//go:build system

package iggy

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/internal/backing"
)

// newTopic returns a mount with a server whose topic 0 has this many messages, evicted if sealed.
func newTopic(t *testing.T, count int, settings ...string) *mounted {
	t.Helper()
	m := newMounted(t, iggyserver.Config{}, "", settings...)
	m.serve()
	m.do(iggyserver.Request{Do: "create", Topic: 0})
	m.send(0, count)
	m.evict()
	return m
}

// restoreArgs returns the arguments of a restore of the mounted directory.
func (m *mounted) restoreArgs(flags ...string) []string {
	return append([]string{"restore", "--config", m.daemon.Config(), m.point}, flags...)
}

// unmount stops the server and the mount, which writes the last manifests.
func (m *mounted) unmount() {
	m.t.Helper()
	m.stop()
	m.must(m.daemon.Stop())
}

// loseDisk empties the mounted directory.
func (m *mounted) loseDisk() {
	m.t.Helper()
	if dir, err := os.Open(filepath.Join(m.point, "runtime")); err == nil {
		defer dir.Close()
		m.must(backing.RemoveWipeGuard(int(dir.Fd())))
	}
	m.must(os.RemoveAll(m.point))
	m.must(os.Mkdir(m.point, 0o755))
}

// loseMachine kills the server and the mount, so that no further manifest is written, and empties
// the mounted directory. It returns the flags that a restore then needs.
func (m *mounted) loseMachine() []string {
	m.t.Helper()
	m.kill()
	m.must(m.daemon.Kill())
	m.tierfs("unmount", m.point)
	m.loseDisk()
	return []string{"--take-ownership", "--volume", m.volume}
}

// restoreAndServe restores the data directory, mounts it and starts the server.
func (m *mounted) restoreAndServe(args ...string) string {
	m.t.Helper()
	out := m.tierfs(m.restoreArgs(args...)...)
	m.must(m.daemon.Start(m.ctx))
	m.serve()
	return out
}

// sealed returns the offsets of a topic that are in sealed segments.
func (w *world) sealed(topic int) [2]uint64 {
	starts := w.baseOffsets(topic)
	return [2]uint64{starts[0], starts[len(starts)-1]}
}
