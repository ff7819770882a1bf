//go:build system

package readbucket

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// archive is a bucket that tierfs has filled from log directories without brokers. Its readers go
// through a proxy, and the test fails if that sees a request that writes.
type archive struct {
	t          *testing.T
	store      rig.Store
	dir, point string            // every user can enter them
	files      map[string][]byte // the sealed files, by their paths in the log directories
}

func newArchive(t *testing.T) *archive {
	store, endpoint := fixture.S3Store(t)
	a := &archive{t: t, store: store, dir: t.TempDir(), files: map[string][]byte{}}
	watcher, err := proxy.Start(endpoint)
	a.must(err)
	a.point = filepath.Join(a.dir, "mount")
	a.must(os.Mkdir(a.point, 0o755))
	a.must(os.Chmod(filepath.Dir(a.dir), 0o755))
	a.must(os.WriteFile(filepath.Join(a.dir, "reader.toml"), []byte(strings.Replace(store.Settings, endpoint, watcher.Endpoint, 1)), 0o644))
	t.Cleanup(func() {
		_ = unix.Unmount(a.point, unix.MNT_DETACH|unix.MNT_FORCE) // only a failed test leaves a mount
		for _, r := range watcher.Requests() {
			if r.Method != http.MethodGet && r.Method != http.MethodHead {
				t.Errorf("the mount sent %s %s", r.Method, r.Path)
			}
		}
		a.must(watcher.Close())
	})
	return a
}

func (a *archive) must(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatal(err)
	}
}

// write adds sealed segments of 50 batches to a partition, followed by an empty active segment.
func (a *archive) write(backingDir, partition string, next uint64, segments int, generate func(uint64, int, int, int) ([]byte, []byte, uint64)) {
	a.must(os.MkdirAll(filepath.Join(backingDir, partition), 0o755))
	for range segments {
		stem := filepath.Join(partition, fmt.Sprintf("%020d", next))
		var index []byte
		a.files[stem+".log"], index, next = generate(next, 50, 2, 20000)
		if index != nil {
			a.files[stem+".index"] = index
			a.must(os.WriteFile(filepath.Join(backingDir, stem+".index"), index, 0o644))
		}
		a.must(os.WriteFile(filepath.Join(backingDir, stem+".log"), a.files[stem+".log"], 0o644))
	}
	a.must(os.WriteFile(filepath.Join(backingDir, partition, fmt.Sprintf("%020d.log", next)), nil, 0o644))
}

// kafkaDir returns a log directory with three sealed segments of orders-0.
func (a *archive) kafkaDir() string {
	backingDir := a.t.TempDir()
	a.write(backingDir, "orders-0", 0, 3, segmenttest.Kafka)
	a.files["orders-0/partition.metadata"] = []byte("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ")
	a.must(os.WriteFile(filepath.Join(backingDir, "orders-0/partition.metadata"), a.files["orders-0/partition.metadata"], 0o644))
	checkpoint := []byte("0\n1\norders 0 1000000\n")
	for name, content := range map[string][]byte{
		"meta.properties":                  []byte("version=1\nnode.id=1\ncluster.id=C\n"),
		"recovery-point-offset-checkpoint": checkpoint, "replication-offset-checkpoint": checkpoint,
	} {
		a.must(os.WriteFile(filepath.Join(backingDir, name), content, 0o644))
	}
	return backingDir
}

// tier mounts a log directory, and uploads its sealed segments.
func (a *archive) tier(backingDir, layout string) *daemon.Daemon {
	d, err := daemon.New(daemon.Options{
		Binary: fixture.Binary, Dir: a.t.TempDir(), BackingDir: backingDir, Env: a.store.Env, Mount: fmt.Sprintf("layout = %q\ngeneric_quiet_time = \"1 s\"", layout),
		Settings: a.store.Settings + "[housekeeping]\nmanifest_upload_interval = \"1 s\"\n",
	})
	a.must(err)
	a.t.Cleanup(func() { a.must(d.Close()) })
	a.must(d.Start(a.t.Context()))
	return d
}

// arguments returns the arguments of a read-only mount.
func (a *archive) arguments(more ...string) []string {
	return append([]string{"mount", "--read-only", "--config", filepath.Join(a.dir, "reader.toml"), "--poll-interval=200ms", a.point}, more...)
}

func (a *archive) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(a.t.Context(), fixture.Binary, args...)
	cmd.Env = append(os.Environ(), append(a.store.Env, "XDG_CACHE_HOME="+filepath.Join(a.dir, "cache"))...)
	return cmd
}

// exits runs a command, and checks its exit status and its output.
func (a *archive) exits(cmd *exec.Cmd, status int, wantOutput string) {
	a.t.Helper()
	if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != status || !strings.Contains(string(out), wantOutput) {
		a.t.Errorf("%v: %v, want exit status %d and %q:\n%s", cmd.Args, err, status, wantOutput, out)
	}
}

// awaitFiles waits until the mount shows all sealed files, and compares them.
func (a *archive) awaitFiles() {
	a.t.Helper()
	for name, want := range a.files {
		wait.Eventually(a.t, name+" appears", func() bool { _, err := os.Stat(filepath.Join(a.point, name)); return err == nil })
		if got, err := os.ReadFile(filepath.Join(a.point, name)); err != nil || !bytes.Equal(got, want) {
			a.t.Errorf("%s: got %d bytes, want %d other bytes: %v", name, len(got), len(want), err)
		}
	}
}

// awaitTopics waits until the store has a Kafka log of the given length.
func (a *archive) awaitTopics(end int) {
	wait.Eventually(a.t, "the store has the topic", func() bool {
		out, _ := a.command("topics", "--json", "--config", filepath.Join(a.dir, "reader.toml")).Output()
		return strings.Contains(string(out), fmt.Sprintf(`"end_offset": %d`, end))
	})
}

// readOnlyMount is a running `tierfs mount --read-only`.
type readOnlyMount struct {
	*child.Process
	t   *testing.T
	log *child.Output
}

func startReadOnly(t *testing.T, cmd *exec.Cmd, point string) readOnlyMount {
	t.Helper()
	log, err := child.NewOutput(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stdout, cmd.Stderr = log, log
	p, err := child.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_, _ = p.Kill(), log.Close()
		_ = unix.Unmount(point, unix.MNT_DETACH) // only a failed test leaves a mount
		if t.Failed() {
			t.Log(log.Tail(30))
		}
	})
	m := readOnlyMount{p, t, log}
	m.logs("msg=mounted")
	return m
}

// logs waits until the log has a text.
func (m readOnlyMount) logs(text string) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), wait.Timeout())
	defer cancel()
	if err := m.log.Await(ctx, m.Process, 0, text); err != nil {
		m.t.Fatal(err)
	}
}

// ends sends a signal unless it is 0, and checks the exit status.
func (m readOnlyMount) ends(signal unix.Signal, status int) {
	m.t.Helper()
	if err := m.Signal(signal); err != nil {
		m.t.Fatal(err)
	}
	wait.Eventually(m.t, "the mount's process exits", func() bool { return !m.Running() })
	if m.ExitCode() != status {
		m.t.Errorf("got the exit status %d, want %d", m.ExitCode(), status)
	}
}
