//go:build nightly

package accident

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/loopdisk"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/suites/accident"
	"github.com/tierfs/tierfs/internal/testutil/fakekafka"
	"github.com/tierfs/tierfs/internal/testutil/kafkasim"
	"github.com/tierfs/tierfs/internal/testutil/vfs"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/metrics/status"
)

// host implements [accident.Host] with real processes and a directory store.
type host struct {
	t     *testing.T
	dir   string
	store rig.Store
}

func newHost(t *testing.T) accident.Host {
	// The name of the test could be taken for a pattern, and is too long for a socket.
	dir, err := os.MkdirTemp("", "accident")
	h := &host{t: t, dir: dir, store: rig.FS(filepath.Join(dir, "store"))}
	h.must(err)
	t.Cleanup(func() { h.must(os.RemoveAll(dir)) })
	h.must(errors.Join(os.Chmod(dir, 0o755), os.Mkdir(h.store.Root, 0o755))) // for the broker's user
	return h
}

func (h *host) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *host) Dir() string           { return h.dir }
func (h *host) Files() vfs.Files      { return vfs.Files{FS: vfs.OS()} }
func (h *host) Period() time.Duration { return time.Second }

func (h *host) Poll(done func() bool) bool {
	// Many plans share the CPUs, and the first polls of wait.Until would cost more than the daemons.
	pace := time.NewTicker(200 * time.Millisecond)
	defer pace.Stop()
	return nil == wait.Until(h.t.Context(), func() (bool, error) {
		if done() {
			return true, nil
		}
		<-pace.C
		return false, nil
	})
}

func (h *host) StartKafka(clusterID string, brokers int) *fakekafka.Cluster {
	return fakekafka.StartCluster(h.t, clusterID, brokers)
}

func (h *host) StartBroker(dir string, as kafkasim.Identity, topicIDs map[string]string) (*kafkasim.Broker, error) {
	return kafkasim.Start(as, kafkasim.Options{Dir: dir, TopicIDs: topicIDs, Interval: time.Second})
}

func (h *host) Keys() []string {
	objects, err := h.store.Objects("", "")
	h.must(err)
	return slices.Sorted(maps.Keys(objects))
}

func (h *host) Object(key string) ([]byte, bool) {
	data, err := os.ReadFile(filepath.Join(h.store.Root, key))
	return data, err == nil
}

func (h *host) RefuseWrites(prefix string) (undo func()) {
	dir := filepath.Join(h.store.Root, prefix)
	h.must(unix.Mount(dir, dir, "", unix.MS_BIND, ""))
	undo = sync.OnceFunc(func() { h.must(unix.Unmount(dir, unix.MNT_DETACH)) })
	h.t.Cleanup(undo)
	h.must(unix.Mount("", dir, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	return undo
}

func (h *host) Shell(dir, script string) error {
	output, err := exec.CommandContext(h.t.Context(), "sh", "-c", `cd "$0" && `+script, dir).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", script, err, output)
	}
	return nil
}

func (h *host) MountDisk(dir string) {
	h.must(loopdisk.Format(h.t.Context(), dir+".img", 256<<20))
	h.must(loopdisk.Mount(dir+".img", dir, "", false))
	h.t.Cleanup(func() { h.must(loopdisk.Unmount(dir)) })
}

func (h *host) Freeze(dir string) (thaw func()) { return loopdisk.Freeze(h.t, dir) }

// tierfs implements [accident.Tierfs] with the real binary.
type tierfs struct {
	*host
	volume accident.Volume
	daemon *daemon.Daemon
	client *admin.Client // of the last mount
}

func (h *host) NewTierfs(v accident.Volume) accident.Tierfs {
	own := filepath.Join(h.dir, v.Name+"-daemon")
	h.must(os.Mkdir(own, 0o755))
	store := strings.Replace(h.store.Settings, "[store]\n", fmt.Sprintf("[store]\nvolume = %q\n", v.Name), 1)

	d, err := daemon.New(daemon.Options{
		Binary: *binary, Dir: own, BackingDir: v.Dir, Env: []string{"GOGC=400"},
		Settings: store + v.Settings, Mount: fmt.Sprintf("writes = %q", v.Writes),
	})
	h.must(err)
	return &tierfs{host: h, volume: v, daemon: d}
}

func (t *tierfs) Mount() (err error) {
	if err := t.daemon.Start(t.t.Context()); err != nil {
		return errors.New(t.daemon.Log().Tail(1))
	}
	t.client, _, err = admin.Connect(admin.RunDir, t.volume.Dir)
	return err
}

func (t *tierfs) Unmount() error { return t.daemon.Stop() }
func (t *tierfs) Close() error   { return t.daemon.Close() }
func (t *tierfs) Log() string    { return t.daemon.Log().Text() }

func (t *tierfs) Status() (status.Status, error) { return t.client.Status(t.t.Context(), false) }
func (t *tierfs) LastStatus() (status.Status, error) {
	return t.client.LastStatus(t.t.Context(), false)
}
func (t *tierfs) Pause(paused bool) error { return t.client.Pause(t.t.Context(), paused) }

func (t *tierfs) Segments(partition string) ([]admin.Segment, error) {
	return t.client.Segments(t.t.Context(), partition)
}

func (t *tierfs) run(args ...string) accident.Result {
	r, err := t.daemon.Run(t.t.Context(), args...)
	t.must(err)
	return accident.Result(r)
}

func (t *tierfs) Evict(all bool) accident.Result {
	return t.run("evict", fmt.Sprint("--all=", all), t.volume.Dir)
}

func (t *tierfs) Repair(decisions ...check.Decision) accident.Result {
	args := []string{"check", "--repair", "--config", t.daemon.Config(), t.volume.Dir}
	for _, d := range decisions {
		if d.KeepObject {
			args = append(args, "--keep-object", d.File)
		} else {
			args = append(args, "--keep-local", d.File)
		}
	}
	return t.run(args...)
}

func (t *tierfs) Restore(older bool) accident.Result {
	return t.run("restore", fmt.Sprint("--older=", older), "--from", t.store.URL(), "--volume", t.volume.Name, t.volume.Dir)
}

func (t *tierfs) Cat(c accident.Cat) accident.Result {
	args := []string{"cat", "--from", t.store.URL(), c.Topic}
	if !c.At.IsZero() {
		args = append(args, "--at", c.At.Format(time.RFC3339Nano))
	}
	if c.Cluster != "" {
		args = append(args, "--cluster", c.Cluster)
	}
	if c.IncludeRemoved {
		args = append(args, "--include-removed")
	}
	return t.run(args...)
}
