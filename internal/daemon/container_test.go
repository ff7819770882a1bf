package daemon

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
	"github.com/tierfs/tierfs/metrics/alert"
)

// Only the new mount of a sidecar warns of relabeling, and only under containerd with SELinux.
func TestWarnOfRelabeling(t *testing.T) {
	const table = `900 800 0:0 / / rw - overlay overlay rw,%s
901 900 0:0 /io.containerd.grpc.v1.cri/sandboxes/ab/resolv.conf /etc/resolv.conf rw - xfs /dev/a rw,seclabel
902 900 %s / /volume rw shared:7 - ext4 /dev/b rw,seclabel
`
	const selinux = `context="system_u:object_r:container_file_t:s0:c1,c2"`

	// The volume is looked up among the real mounts, and /proc is one of them on every machine.
	volume, ok, err := mountinfo.At("/proc")
	if !ok {
		t.Fatalf("/proc is not mounted: %v", err)
	}

	for name, c := range map[string]struct {
		root                    string
		sidecar, takeover, want bool
	}{
		"a new mount": {root: selinux, sidecar: true, want: true},
		"a takeover":  {root: selinux, sidecar: true, takeover: true},
		"no sidecar":  {root: selinux},
		"no SELinux":  {root: "xino=off", sidecar: true},
	} {
		path := filepath.Join(t.TempDir(), "mountinfo")
		if err := os.WriteFile(path, fmt.Appendf(nil, table, c.root, volume.Device), 0o644); err != nil {
			t.Fatal(err)
		}
		d := &daemon{cfg: &config.Config{}, takeover: c.takeover, log: alert.Watch(slog.New(slog.DiscardHandler))}
		d.cfg.Mount.Sidecar, d.cfg.Mount.Mountpoint = c.sidecar, "/proc/log"

		d.warnOfRelabeling(path)

		alerts := alert.Active(d.log)
		warned := len(alerts) == 1 && strings.Contains(alerts[0].Message, "containerd uses SELinux")
		if warned != c.want {
			t.Errorf("%s: the status has %v", name, alerts)
		}
	}
}
