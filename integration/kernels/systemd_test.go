//go:build nightly

package kernels

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/loopdisk"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// rootVar names a directory with one root file system for each other version of systemd, as
// scripts/systemd.sh creates it.
const rootVar = "TIERFS_SYSTEMD_ROOT"

// TestUnitsInDocs checks that the documentation quotes the units accurately.
func TestUnitsInDocs(t *testing.T) {
	text, err := os.ReadFile("../../docs/install.md")
	check(t, err)
	quotes := regexp.MustCompile("(?s)```ini\n# /etc/systemd/system/([^\n]+)\n(.*?)```").FindAllSubmatch(text, -1)
	if len(quotes) == 0 {
		t.Error("docs/install.md has no units")
	}
	for _, q := range quotes {
		want, err := os.ReadFile(filepath.Join(unitsDir, string(q[1])))
		check(t, err)
		if !bytes.Equal(q[2], want) {
			t.Errorf("%s differs in docs/install.md", q[1])
		}
	}
}

// TestUnitsVerified checks that systemd-analyze accepts the units for its version.
func TestUnitsVerified(t *testing.T) {
	units := copyUnits(t, version(t, "/"))
	unit := filepath.Join(units, "tierfs@.service")
	text, err := os.ReadFile(unit)
	check(t, err)
	// it looks for the program
	check(t, os.WriteFile(unit, bytes.ReplaceAll(text, []byte("/usr/local/bin/tierfs"), []byte(binary)), 0o644))
	out, err := exec.Command("systemd-analyze", "verify", "--man=no", unit, filepath.Join(units, "kafka.service")).CombinedOutput()
	if err != nil || strings.Contains(string(out), units) {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestUnderSystemd has a real systemd start tierfs and a broker. The broker keeps running when
// tierfs is killed or hangs, and a restart and a reboot lose nothing.
func TestUnderSystemd(t *testing.T) {
	onEachSystemd(t, "trial.sh", func(string) {})
}

// TestUpgradeUnderSystemd runs the package's post-installation script under a running broker, on a
// machine that a released package has set up. The broker survives deaths of the daemon afterwards,
// without a restart of the mount.
func TestUpgradeUnderSystemd(t *testing.T) {
	onEachSystemd(t, "upgrade.sh", func(work string) {
		check(t, os.CopyFS(filepath.Join(work, "scripts"), os.DirFS("../../packaging/scripts")))
		check(t, os.CopyFS(filepath.Join(work, "systemd"), os.DirFS(unitsDir)))
		replace(t, filepath.Join(work, "systemd/tierfs@.service.d/systemd-257.conf"), "WatchdogSec=30", "WatchdogSec=10")
	})
}

// TestDroppedDescriptorsUnderSystemd has a real systemd drop the descriptors that tierfs sends. The
// unit starts with a supervisor process, survives deaths of the daemon and, from systemd 257 on, of
// the supervisor, and restarts.
func TestDroppedDescriptorsUnderSystemd(t *testing.T) {
	onEachSystemd(t, "dropped.sh", func(string) {})
}

// TestStallUnderSystemd freezes the disk below a broker for longer than the timeouts of systemd's
// watchdog and of the supervisor. Neither replaces the daemon, which reports the stall.
func TestStallUnderSystemd(t *testing.T) {
	image := filepath.Join(t.TempDir(), "image")
	check(t, loopdisk.Format(t.Context(), image, 64<<20))

	onEachSystemd(t, "stall.sh", func(work string) {
		check(t, exec.Command("cp", "--sparse=always", image, work).Run())
		device := strings.TrimSpace(disktest.Attach(t, "losetup", "--find", "--show", filepath.Join(work, "image")))
		t.Cleanup(func() { check(t, exec.Command("losetup", "--detach", device).Run()) })
		check(t, exec.Command("cp", "--archive", device, filepath.Join(work, "device")).Run())
	})
}

// TestServeUnderSystemd has a real systemd run the read replica without root, with an identity that
// only root can read. A consumer group resumes after a kill and after a reboot.
func TestServeUnderSystemd(t *testing.T) {
	// The consumer is static, because each systemd has its own libc.
	const prepare = `CGO_ENABLED=0 go build -o "$0/consumer" ./testdata/consumer
mkdir "$0/sample"
tar -xzf ../compat/testdata/sample-ae4d5a9.tar.gz -C "$0/sample" bucket identity.key
chmod -R a+rX "$0/sample/bucket"`
	files := t.TempDir()
	if out, err := exec.Command("sh", "-ec", prepare, files).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	onEachSystemd(t, "serve.sh", func(work string) {
		check(t, exec.Command("cp", "-a", files+"/.", work).Run())
	})
}

// TestSeveralDisksUnderSystemd gives a broker the manual's drop-ins for two log directories. The
// broker starts if one of them cannot be mounted, and cannot write to that one.
func TestSeveralDisksUnderSystemd(t *testing.T) {
	onEachSystemd(t, "disks.sh", func(work string) {
		check(t, os.CopyFS(filepath.Join(work, "systemd"), os.DirFS(unitsDir)))
		for name, text := range severalDisks(t) {
			check(t, os.WriteFile(filepath.Join(work, name), []byte(text), 0o644))
		}
	})
}

// TestKafkaWithFailedDisk checks that a real Kafka then serves its other disk.
func TestKafkaWithFailedDisk(t *testing.T) {
	files := severalDisks(t)
	files["run.sh"] = readText(t, "testdata/disks_kafka.sh")
	runManual(t, files, "kafka.service")
}

// severalDisks returns the scripts that set up a machine with two disks as the manual says.
func severalDisks(t *testing.T) map[string]string {
	t.Helper()
	_, section, _ := strings.Cut(readText(t, "../../docs/install.md"), "\n## Several disks\n")
	commands := blocks(section, "sh")
	return map[string]string{
		"two_disks.sh": readText(t, "testdata/two_disks.sh"), "drop-ins.sh": commands[0], "before-257.sh": commands[1],
	}
}

// fstabVar enables the tests of mounts in /etc/fstab, which take half a minute for each systemd.
const fstabVar = "TIERFS_SYSTEMD_FSTAB"

// TestFstabUnderSystemd runs the same checks for a disk that appears late, and for a tierfs in
// /etc/fstab. Stopping a mount waits for a shell that uses the mount, but a reboot does not.
func TestFstabUnderSystemd(t *testing.T) {
	if os.Getenv(rootVar) == "" && os.Getenv(fstabVar) == "" {
		t.Skip("part of `make test-systemd`")
	}
	onEachSystemd(t, "fstab.sh", func(work string) {
		for _, dir := range []string{"disk", "second"} {
			check(t, os.Mkdir(filepath.Join(work, dir), 0o755))
			check(t, os.WriteFile(filepath.Join(work, dir, "meta.properties"), []byte("version=1\n"), 0o644))
		}
		const fstab = `/trial/disk /var/lib/kafka none bind,nofail,x-systemd.requires=late-disk.service 0 0
/trial/second /trial/second tierfs store=fs:/trial/store,log.file=/trial/log,_netdev,nofail,x-systemd.mount-timeout=5min 0 0
`
		check(t, os.WriteFile(filepath.Join(work, "etc/fstab"), []byte(fstab), 0o644))
	})
}

// onEachSystemd runs a script of testdata under this machine's systemd, and under those of rootVar.
// Its first boot ends with a reboot, the second one with switching off. prepare adds what the
// script needs to its directory, which is /trial there.
func onEachSystemd(t *testing.T, script string, prepare func(work string)) {
	roots := []string{"/"}
	if other := os.Getenv(rootVar); other != "" {
		for _, v := range []string{"254", "257"} {
			roots = append(roots, filepath.Join(other, v))
		}
	}
	for _, root := range roots {
		v := version(t, root)
		t.Run(strconv.Itoa(v), func(t *testing.T) {
			t.Parallel()
			work := t.TempDir()
			for _, dir := range []string{"top", "data", "store", "etc", "etc/tierfs"} {
				check(t, os.Mkdir(filepath.Join(work, dir), 0o755))
			}
			check(t, os.WriteFile(filepath.Join(work, "data/meta.properties"), []byte("version=1\n"), 0o644))
			check(t, os.WriteFile(filepath.Join(work, "etc/tierfs/var-lib-kafka.env"), []byte("TIERFS_STORE=fs:/trial/store\n"), 0o644))
			for _, name := range []string{"common.sh", script} {
				text, err := os.ReadFile(filepath.Join("testdata", name))
				check(t, err)
				check(t, os.WriteFile(filepath.Join(work, name), text, 0o644))
			}
			prepare(work)
			units := copyUnits(t, v)
			for boot := 1; boot <= 2 && !t.Failed(); boot++ {
				check(t, os.WriteFile(filepath.Join(work, "run.sh"), fmt.Appendf(nil, "exec bash /trial/%s %d %d 2>&1\n", script, boot, v), 0o644))
				check(t, os.WriteFile(filepath.Join(work, "said"), nil, 0o644))
				bootSystemd(t, root, work, units, 3*time.Minute)
				output, err := os.ReadFile(filepath.Join(work, "said"))
				check(t, err)
				t.Logf("boot %d:\n%s", boot, output)
				if !strings.HasSuffix(string(output), "passed\n") {
					log, _ := os.ReadFile(filepath.Join(work, "log"))
					t.Errorf("it did not pass; tierfs said:\n%s", log)
				}
			}
		})
	}
}
