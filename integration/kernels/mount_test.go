//go:build system

package kernels

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// testTimeout is the timeout of a test. An emulated machine is 10 to 50 times slower than its host.
const testTimeout = 50 * time.Minute

// longReadTimeouts are settings with which no read of evicted data gives up on a slow machine.
const longReadTimeouts = "[fetch]\ntimeout = \"30 m\"\nmax_blocked = 1000\n"

// A mount is a tierfs over a directory. Its store is another directory, unless the test chooses one.
type mount struct {
	t          *testing.T
	ctx        context.Context
	backingDir string
	daemon     *daemon.Daemon
}

func newMount(t *testing.T, writes string) *mount {
	t.Helper()
	return newMountOf(t, binary, writes)
}

// newMountOf is newMount for another program than the tierfs under test.
func newMountOf(t *testing.T, program, writes string) *mount {
	t.Helper()
	return newMountWith(t, program, writes, rig.FS(t.TempDir()), longReadTimeouts)
}

// newMountWith is newMountOf for any store and settings.
func newMountWith(t *testing.T, program, writes string, store rig.Store, settings string) *mount {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	root, err := filepath.EvalSymlinks(t.TempDir())
	check(t, err)
	m := &mount{t: t, ctx: ctx, backingDir: filepath.Join(root, "data")}
	check(t, os.Mkdir(m.backingDir, 0o755))
	check(t, os.WriteFile(filepath.Join(m.backingDir, "meta.properties"), []byte("version=1\nnode.id=1\n"), 0o644))
	m.daemon, err = daemon.New(daemon.Options{
		Binary: program, Dir: filepath.Join(root, "daemon"), BackingDir: m.backingDir,
		Settings: store.Settings + settings, Env: store.Env, Mount: fmt.Sprintf("writes = %q", writes),
	})
	check(t, err)
	t.Cleanup(func() {
		if err := m.daemon.Close(); err != nil {
			t.Error(err)
		}
		if !t.Failed() && !t.Skipped() {
			m.daemon.SetBinary(binary)
			if err := m.daemon.Consistent(m.backingDir); err != nil {
				t.Error(err)
			}
		}
		if t.Failed() {
			t.Logf("tierfs:\n%s", m.daemon.Log().Tail(60))
		}
	})
	check(t, m.daemon.Start(ctx))
	return m
}

func (m *mount) path(name ...string) string {
	return filepath.Join(append([]string{m.backingDir}, name...)...)
}

func (m *mount) tierfs(args ...string) string {
	m.t.Helper()
	out, err := m.daemon.Do(m.ctx, args...)
	check(m.t, err)
	return out
}

// produce writes small segments of Kafka through the mount.
func (m *mount) produce(partition string, segments int) map[string][]byte {
	m.t.Helper()
	return m.produceBatches(partition, segments, 8, 2000)
}

// produceBatches writes segments of Kafka through the mount, as a broker does: each is appended to
// batch by batch, and then the next one is begun. A batch has 5 records of payload bytes.
func (m *mount) produceBatches(partition string, segments, batches, payload int) map[string][]byte {
	m.t.Helper()
	check(m.t, os.Mkdir(m.path(partition), 0o755))
	logs := map[string][]byte{}
	next := uint64(0)
	for range segments {
		log, index, end := segmenttest.Kafka(next, batches, 5, payload)
		stem := m.path(partition, fmt.Sprintf("%020d", next))
		check(m.t, appendInParts(stem+".log", log))
		check(m.t, os.WriteFile(stem+".index", index, 0o644))
		logs[stem+".log"] = log
		next = end
	}
	topic := partition[:strings.LastIndexByte(partition, '-')]
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		check(m.t, os.WriteFile(m.path(name+".tmp"), fmt.Appendf(nil, "0\n1\n%s 0 %d\n", topic, next), 0o644))
		check(m.t, os.Rename(m.path(name+".tmp"), m.path(name)))
	}
	return logs
}

func appendInParts(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	for part := range slices.Chunk(data, 16<<10) {
		if _, err := f.Write(part); err != nil {
			return err
		}
	}
	return f.Sync()
}

// readCold reads a file past the page cache and compares it.
func (m *mount) readCold(path string, want []byte) {
	m.t.Helper()
	check(m.t, rig.DropFile(path))
	got, err := os.ReadFile(path)
	if err != nil || !bytes.Equal(got, want) {
		m.t.Errorf("%s: %d bytes of %d, %v", path, len(got), len(want), err)
	}
}
