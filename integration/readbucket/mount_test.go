//go:build nightly

package readbucket

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/testutil/serial"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

func TestReadOnlyMount(t *testing.T) {
	t.Parallel()
	a := newArchive(t)
	a.exits(a.command(a.arguments()...), 1, "has no volume under the prefix")
	backingDir := a.kafkaDir()
	broker := a.tier(backingDir, "kafka")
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
	a.write(backingDir, "orders-0", 300, 1, segmenttest.Kafka)
	deleted := a.files["orders-0/"+filepath.Base(first)]
	oldest := filepath.Join(backingDir, "orders-0", filepath.Base(first))
	a.must(os.Rename(oldest, oldest+".deleted"))
	a.must(os.Remove(oldest + ".deleted"))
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
	a.must(exec.Command("cp", fixture.Binary, program).Run())
	a.must(os.Chown(a.dir, 65534, 65534))
	a.must(os.Chown(a.point, 65534, 65534))
	const asNobody = `mount -t tmpfs dev "$0" && mknod -m 666 "$0/fuse" c 10 229 && mount --bind "$0/fuse" /dev/fuse &&
		exec setpriv --reuid 65534 --regid 65534 --clear-groups "$@"`
	for _, signal := range []unix.Signal{0, unix.SIGTERM} {
		cmd := serial.Unshare(t.Context(), "", append([]string{"sh", "-c", asNobody, t.TempDir(), program}, a.arguments()...)...)
		cmd.Env = a.command().Env
		m := startReadOnly(t, cmd, a.point)
		inNamespace := func(args ...string) *exec.Cmd {
			return exec.CommandContext(t.Context(), "nsenter", append([]string{"-t", fmt.Sprint(m.PID()), "-m", "-S", "65534", "-G", "65534"}, args...)...)
		}
		if got, err := inNamespace("cat", filepath.Join(a.point, name)).Output(); err != nil || !bytes.Equal(got, a.files[name]) {
			t.Errorf("got %d bytes: %v", len(got), err)
		}
		if signal == 0 {
			a.must(serial.Do(serial.Unmount, inNamespace(program, "unmount", a.point).Run))
		}
		m.ends(signal, 0)
	}
}
