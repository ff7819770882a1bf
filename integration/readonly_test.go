package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/child"
	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/serial"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/segment/segmenttest"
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
	store, endpoint := s3Store(t)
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
func (a *archive) write(source, partition string, next uint64, segments int, generate func(uint64, int, int, int) ([]byte, []byte, uint64)) {
	a.must(os.MkdirAll(filepath.Join(source, partition), 0o755))
	for range segments {
		stem := filepath.Join(partition, fmt.Sprintf("%020d", next))
		var index []byte
		a.files[stem+".log"], index, next = generate(next, 50, 2, 20000)
		if index != nil {
			a.files[stem+".index"] = index
			a.must(os.WriteFile(filepath.Join(source, stem+".index"), index, 0o644))
		}
		a.must(os.WriteFile(filepath.Join(source, stem+".log"), a.files[stem+".log"], 0o644))
	}
	a.must(os.WriteFile(filepath.Join(source, partition, fmt.Sprintf("%020d.log", next)), nil, 0o644))
}

// kafkaDir returns a log directory with three sealed segments of orders-0.
func (a *archive) kafkaDir() string {
	source := a.t.TempDir()
	a.write(source, "orders-0", 0, 3, segmenttest.Kafka)
	a.files["orders-0/partition.metadata"] = []byte("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ")
	checkpoint := []byte("0\n1\norders 0 1000000\n")
	for name, content := range map[string][]byte{
		"orders-0/partition.metadata": a.files["orders-0/partition.metadata"], "meta.properties": []byte("version=1\nnode.id=1\ncluster.id=C\n"),
		"recovery-point-offset-checkpoint": checkpoint, "replication-offset-checkpoint": checkpoint,
	} {
		a.must(os.WriteFile(filepath.Join(source, name), content, 0o644))
	}
	return source
}

// tier mounts a log directory, and uploads its sealed segments.
func (a *archive) tier(source, layout string) *daemon.Daemon {
	d, err := daemon.New(daemon.Options{
		Binary: binary, Dir: a.t.TempDir(), BackingDir: source, Env: a.store.Env, Mount: fmt.Sprintf("layout = %q\ngeneric_quiet_time = \"1 s\"", layout),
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
	cmd := exec.CommandContext(a.t.Context(), binary, args...)
	cmd.Env = append(os.Environ(), append(a.store.Env, "XDG_CACHE_HOME="+filepath.Join(a.dir, "cache"))...)
	return cmd
}

// exits runs a command, and checks its exit status and its output.
func (a *archive) exits(cmd *exec.Cmd, status int, says string) {
	a.t.Helper()
	if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != status || !strings.Contains(string(out), says) {
		a.t.Errorf("%v: %v, want exit status %d and %q:\n%s", cmd.Args, err, status, says, out)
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

func TestReadOnlyMount(t *testing.T) {
	t.Parallel()
	a := newArchive(t)
	a.exits(a.command(a.arguments()...), 1, "has no volume under the prefix")
	source := a.kafkaDir()
	broker := a.tier(source, "kafka")
	a.awaitTopics(300)
	m := startReadOnly(t, a.command(a.arguments()...), a.point)
	first := filepath.Join(a.point, "orders-0", fmt.Sprintf("%020d.log", 0))
	for _, job := range [][]string{{"--rw=randread", "--direct=1", "--ioengine=libaio", "--iodepth=4"}, {"--rw=read", "--ioengine=mmap"}} {
		a.exits(exec.Command("fio", append(job, "--name=job", "--readonly", "--bs=64k", "--filename="+first)...), 0, "err= 0")
	}
	a.awaitFiles()
	a.exits(exec.Command("touch", first), 1, "Read-only file system")
	a.exits(a.command("status", a.point), 1, "is a read-only mount")
	a.exits(a.command(a.arguments()...), 1, "already a tierfs mount")

	// The broker rolls a segment and deletes the oldest one, which a reader still has open.
	open, err := os.Open(first)
	a.must(err)
	defer open.Close()
	a.must(open.Sync())
	a.write(source, "orders-0", 300, 1, segmenttest.Kafka)
	deleted := a.files["orders-0/"+filepath.Base(first)]
	a.must(os.Remove(filepath.Join(source, "orders-0", filepath.Base(first))))
	maps.DeleteFunc(a.files, func(name string, _ []byte) bool { return strings.Contains(name, fmt.Sprintf("%020d", 0)) })
	a.awaitFiles()
	wait.Eventually(t, "the deleted segment disappears", func() bool { _, err := os.Stat(first); return os.IsNotExist(err) })
	if got, err := io.ReadAll(open); err != nil || !bytes.Equal(got, deleted) {
		t.Errorf("got %d bytes of the open segment: %v", len(got), err)
	}

	a.exits(a.command("unmount", a.point), 1, "busy")
	m.ends(unix.SIGINT, 0)
	left, _ := filepath.Glob(filepath.Join(a.dir, "cache", "tierfs", "*"))
	if mounted, err := daemon.Mounted(a.point); mounted || err != nil || len(left) > 0 {
		t.Errorf("mounted: %v, %v; cache directories: %v", mounted, err, left)
	}
	a.must(broker.Stop()) // a running volume could supply the lost segments again
	a.readDamaged()
}

// readDamaged damages the objects of two segments, and reads them.
func (a *archive) readDamaged() {
	objects, err := a.store.Objects("orders-0", ".log")
	a.must(err)
	keys := slices.Sorted(maps.Keys(objects))
	keys = keys[len(keys)-3:]
	a.must(os.Remove(filepath.Join(a.store.Root, keys[0])))
	last, err := os.ReadFile(filepath.Join(a.store.Root, keys[2]))
	a.must(err)
	last[len(last)-1] ^= 1
	a.must(os.WriteFile(filepath.Join(a.store.Root, keys[2]), last, 0o644))
	m := startReadOnly(a.t, a.command(a.arguments()...), a.point)
	for _, base := range []int{100, 300} {
		if _, err := os.ReadFile(filepath.Join(a.point, "orders-0", fmt.Sprintf("%020d.log", base))); !errors.Is(err, unix.EIO) {
			a.t.Errorf("segment %d: got %v, want EIO", base, err)
		}
		m.logs(fmt.Sprintf(`err="orders-0: offsets %d to %d`, base, base+99))
	}
	m.ends(unix.SIGTERM, 1)
}

func TestReadOnlyMountOfOtherLayouts(t *testing.T) {
	t.Parallel()
	a, iggy, generic := newArchive(t), t.TempDir(), t.TempDir()
	a.write(iggy, "streams/0/topics/1/partitions/2", 0, 2, segmenttest.Iggy)
	for _, dir := range []string{".", "a", "a/b", "events-0"} {
		a.write(generic, dir, 0, 2, func(start uint64, _, _, _ int) ([]byte, []byte, uint64) {
			return segmenttest.Payload(start+uint64(len(dir)), 200000), nil, start + 10
		})
	}
	a.tier(iggy, "iggy")
	a.tier(generic, "generic")
	wait.Eventually(t, "the store has a manifest of each directory", func() bool {
		manifests, err := a.store.Objects("/manifest-", "")
		return err == nil && len(manifests) == 5
	})
	a.exits(a.command(a.arguments("--background", "--log-file", filepath.Join(a.dir, "log"))...), 0, "read-only on "+a.point)
	a.awaitFiles()
	var listed []string
	a.must(fs.WalkDir(os.DirFS(a.point), ".", func(name string, _ fs.DirEntry, err error) error {
		if a.files[name] != nil {
			listed = append(listed, name)
		}
		return err
	}))
	if len(listed) != len(a.files) {
		t.Errorf("the directories list only %v", listed)
	}
	a.must(serial.Do(serial.Unmount, a.command("unmount", a.point).Run))
	wait.Eventually(t, "the mount's process removes its cache", func() bool {
		left, _ := filepath.Glob(filepath.Join(a.dir, "cache", "tierfs", "*"))
		return len(left) == 0
	})
}

// The mount runs as nobody in a private mount namespace, in which /dev/fuse has the mode 0666 that
// udev gives it on an ordinary host.
func TestReadOnlyMountWithoutRoot(t *testing.T) {
	t.Parallel()
	a := newArchive(t)
	a.tier(a.kafkaDir(), "kafka")
	a.awaitTopics(300)
	program, name := filepath.Join(a.dir, "tierfs"), fmt.Sprintf("orders-0/%020d.log", 100)
	a.must(exec.Command("cp", binary, program).Run())
	a.must(os.Chown(a.dir, 65534, 65534))
	a.must(os.Chown(a.point, 65534, 65534))
	const asNobody = `mount -t tmpfs dev "$0" && mknod -m 666 "$0/fuse" c 10 229 && mount --bind "$0/fuse" /dev/fuse &&
		exec setpriv --reuid 65534 --regid 65534 --clear-groups "$@"`
	for _, signal := range []unix.Signal{0, unix.SIGTERM} {
		cmd := serial.Unshare(t.Context(), "", append([]string{"sh", "-c", asNobody, t.TempDir(), program}, a.arguments()...)...)
		cmd.Env = a.command().Env
		m := startReadOnly(t, cmd, a.point)
		beside := func(args ...string) *exec.Cmd {
			return exec.CommandContext(t.Context(), "nsenter", append([]string{"-t", fmt.Sprint(m.PID()), "-m", "-S", "65534", "-G", "65534"}, args...)...)
		}
		if got, err := beside("cat", filepath.Join(a.point, name)).Output(); err != nil || !bytes.Equal(got, a.files[name]) {
			t.Errorf("got %d bytes: %v", len(got), err)
		}
		if signal == 0 {
			a.must(serial.Do(serial.Unmount, beside(program, "unmount", a.point).Run))
		}
		m.ends(signal, 0)
	}
}
