package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/mountinfo"
)

func (w *world) isMounted() bool {
	_, mounted, err := mountinfo.At(w.backingDir)
	must(w.t, err)
	return mounted
}

func (w *world) wantOwner(uid, gid, mode uint32) {
	w.t.Helper()
	var st unix.Stat_t
	must(w.t, unix.Stat(w.backingDir, &st))
	if st.Uid != uid || st.Gid != gid || st.Mode&0o7777 != mode {
		w.t.Errorf("the root has %d:%d %o, want %d:%d %o", st.Uid, st.Gid, st.Mode&0o7777, uid, gid, mode)
	}
}

// TestDeadMountAndNewOwner removes a dead mount, and changes the owner as fsGroup and chown do.
func TestDeadMountAndNewOwner(t *testing.T) {
	w := newWorld(t, 1)
	must(t, os.Chown(w.backingDir, 1000, 1000))
	w.mount()
	for _, c := range []struct{ uid, gid, mode, wantUID, wantGID, wantMode uint32 }{
		{0, 0, 0o700, 1000, 1000, 0o755}, {0, 0, 0o2770, 1000, 0, 0o2775}, {2000, 3000, 0o700, 2000, 3000, 0o2775},
	} {
		w.daemon.kill()
		w.must("unmount", w.backingDir)
		w.wantOwner(0, 0, 0o700)
		must(t, os.Chown(w.backingDir, int(c.uid), int(c.gid)))
		must(t, unix.Chmod(w.backingDir, c.mode))
		w.mount()
		w.wantOwner(c.wantUID, c.wantGID, c.wantMode)
	}
	w.readBack()
	w.stop()
}

// TestRelease checks that the end of a pod removes a dead mount, but not another pod's live mount.
func TestRelease(t *testing.T) {
	w := newWorld(t, 1)
	release := func() {
		pod := &world{t: t, backingDir: w.backingDir}
		d := pod.command()
		d.cmd.Args, d.cmd.Env = []string{"tierfs", "release", w.backingDir}, append(d.cmd.Env, "TIERFS_POD="+w.backingDir)
		pod.launch(d).await(t, "waiting for the end", 1)
		pod.stop()
	}
	w.mount()
	release()
	w.must("status", w.backingDir)
	w.daemon.kill()
	release()
	if w.isMounted() {
		t.Error("the dead mount remains")
	}
}

func TestSidecar(t *testing.T) {
	w := newWorld(t, 0)
	volume, file := t.TempDir(), filepath.Join(t.TempDir(), "tierfs.toml")
	must(t, unix.Mount("volume", volume, "tmpfs", 0, "uid=1001,gid=7,mode=2775"))
	t.Cleanup(func() { must(t, unix.Unmount(volume, unix.MNT_DETACH)) })
	must(t, unix.Mount("", volume, "", unix.MS_PRIVATE, ""))
	w.backingDir = filepath.Join(volume, "log")
	t.Cleanup(w.detach)
	w.fails(2, []string{"TIERFS_POD", "TIERFS_BROKER"}, "mount", "--sidecar", "fs:"+w.store, w.backingDir)
	w.env = []string{"TIERFS_POD=" + volume, "TIERFS_BROKER=" + volume}
	w.fails(2, []string{"only in the broker's container"}, "mount", "--sidecar", "fs:"+w.store, w.backingDir)
	w.env = w.env[:1]
	w.fails(1, []string{"subPath"}, "mount", "--sidecar", "fs:"+w.store, volume)
	w.fails(1, []string{"Bidirectional"}, "mount", "--sidecar", "fs:"+w.store, w.backingDir)
	must(t, unix.Mount("", volume, "", unix.MS_SHARED, ""))

	startBroker := func(pod string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "sleep", "600")
		cmd.Env = []string{"TIERFS_BROKER=" + pod}
		must(t, cmd.Start())
		return cmd
	}
	own, other := startBroker(volume), startBroker(volume+"-other")
	replaceFile(t, file, []byte("retention.disk_high_percent = 98\n"))
	d := w.command("--sidecar", "--config", file)
	d.cmd.Env = append(d.cmd.Env, w.env...)
	w.launch(d).await(t, "msg=mounted", 1)
	w.wantOwner(1001, 7, 0o2775)
	for broker, want := range map[*exec.Cmd]string{own: "signal: terminated", other: "signal: killed"} {
		must(t, broker.Process.Kill())
		if err := broker.Wait(); err == nil || err.Error() != want {
			t.Errorf("%v ended with %v, want %s", broker.Env, err, want)
		}
	}
	w.checkReloads(file)
	w.stop()
}

// checkReloads changes the settings file of a sidecar, and checks what the status says of each change.
func (w *world) checkReloads(file string) {
	const secret = "do-not-show-this"
	for _, step := range []struct{ settings, want string }{
		{"store.s3.secret_key = " + secret, "tierfs.toml:1"},
		{"retention.disk_high_percent = 97\nmount.read_ahead = '256 KiB'\n", "running mount: mount.read_ahead"},
	} {
		replaceFile(w.t, file, []byte(step.settings))
		wait.Eventually(w.t, "the status shows "+step.want, func() bool {
			out := w.run("status", w.backingDir).stdout
			if log, _ := w.daemon.log(); strings.Contains(out+log, secret) {
				w.t.Fatalf("the secret is shown:\n%s%s", out, log)
			}
			return strings.Contains(out, step.want)
		})
	}
	replaceFile(w.t, file, []byte("retention.disk_high_percent = 99\n"))
	wait.Eventually(w.t, "the new setting applies, and the problem is gone", func() bool {
		s := w.status()
		return s.Disk.HighPercent == 99 && !slices.ContainsFunc(s.Problems, func(p admin.Problem) bool { return p.Code == "settings-not-applied" })
	})
}

// TestSeededPermissions checks that the broker can write to a seeded partition if it does not own the
// log directory, and that other log directories do not pass their permissions on.
func TestSeededPermissions(t *testing.T) {
	from, w := newClusterWorld(t, 1, "group-0", "fsgroup-0", "emptydir-0", "host-0"), newClusterWorld(t, 2)
	from.mountWithManifests()
	w.store = from.store
	w.mount()
	lock, err := os.Create(filepath.Join(w.backingDir, ".lock")) // a running broker keeps it open
	must(t, err)
	defer lock.Close()
	for partition, c := range map[string]struct{ uid, root, dir, file uint32 }{
		"group-0": {0, 0o2775, 0o775, 0o664}, "fsgroup-0": {1001, 0o2777, 0o775, 0o664},
		"emptydir-0": {0, 0o777, 0o777, 0o666}, "host-0": {1001, 0o777, 0o755, 0o644},
	} {
		must(t, os.Chown(w.backingDir, int(c.uid), 7))
		must(t, unix.Chmod(w.backingDir, c.root))
		w.must("plant", w.backingDir, partition)
		for name, want := range map[string]uint32{"": c.dir, "00000000000000000000.index": c.file, "leader-epoch-checkpoint": c.file} {
			var st unix.Stat_t
			must(t, unix.Stat(filepath.Join(w.backingDir, partition, name), &st))
			if st.Uid != c.uid || st.Gid != 7 || st.Mode&0o777 != want {
				t.Errorf("%s/%s has %d:%d %o, want %d:7 %o", partition, name, st.Uid, st.Gid, st.Mode&0o777, c.uid, want)
			}
		}
	}
}
