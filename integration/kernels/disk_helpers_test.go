//go:build nightly

package kernels

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/metrics/status"
)

// A loopDisk is a file system on a loop device whose size can change.
type loopDisk struct {
	t                    *testing.T
	point, device, image string
}

func newLoopDisk(t *testing.T, kind disktest.Kind) *loopDisk {
	t.Helper()
	d := &loopDisk{t: t, point: disktest.Mount(t, kind, disktest.Smallest, "")}
	d.image = filepath.Join(filepath.Dir(d.point), "image")
	device, err := exec.Command("findmnt", "-nvo", "SOURCE", "-M", d.point).Output()
	check(t, err)
	d.device = strings.TrimSpace(string(device))
	return d
}

// double doubles the size of the device.
func (d *loopDisk) double() {
	d.t.Helper()
	check(d.t, os.Truncate(d.image, 2*disktest.Smallest))
	disktest.Run(d.t, "losetup", "--set-capacity", d.device)
}

// fail shrinks the device to one sector, so that its requests fail with an I/O error.
func (d *loopDisk) fail() {
	d.t.Helper()
	device, err := os.OpenFile(d.device, os.O_RDONLY, 0)
	check(d.t, err)
	defer device.Close()

	info, err := unix.IoctlLoopGetStatus64(int(device.Fd()))
	check(d.t, err)
	info.Sizelimit = 512
	check(d.t, unix.IoctlLoopSetStatus64(int(device.Fd()), info))
}

// mountOn mounts a formatted log directory, which need not be intact when the test ends.
func mountOn(t *testing.T, dir, writes string) *mount {
	t.Helper()
	check(t, os.MkdirAll(dir, 0o755))
	check(t, os.WriteFile(filepath.Join(dir, "meta.properties"), []byte("version=1\nnode.id=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qk\n"), 0o644))

	d, err := daemon.New(daemon.Options{
		Binary: binary, Dir: t.TempDir(), BackingDir: dir, Settings: rig.FS(t.TempDir()).Settings, Mount: fmt.Sprintf("writes = %q", writes),
	})
	check(t, err)
	t.Cleanup(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("tierfs:\n%s", d.Log().Tail(30))
		}
	})
	check(t, d.Start(t.Context()))
	return &mount{t: t, ctx: t.Context(), backingDir: dir, daemon: d}
}

func (m *mount) status() (s status.Status) {
	m.t.Helper()
	check(m.t, json.Unmarshal([]byte(m.tierfs("status", "--json", m.backingDir)), &s))
	return s
}
