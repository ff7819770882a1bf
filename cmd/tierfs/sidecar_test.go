package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/mountinfo"
)

func (w *world) isMounted() bool {
	_, mounted, err := mountinfo.At(w.source)
	must(w.t, err)
	return mounted
}

func (w *world) wantOwner(uid, gid, mode uint32) {
	w.t.Helper()
	var st unix.Stat_t
	must(w.t, unix.Stat(w.source, &st))
	if st.Uid != uid || st.Gid != gid || st.Mode&0o7777 != mode {
		w.t.Errorf("the root has %d:%d %o, want %d:%d %o", st.Uid, st.Gid, st.Mode&0o7777, uid, gid, mode)
	}
}

// TestDeadMountAndNewOwner removes a dead mount, and changes the owner as fsGroup and chown do.
func TestDeadMountAndNewOwner(t *testing.T) {
	w := newWorld(t, 1)
	must(t, os.Chown(w.source, 1000, 1000))
	w.mount()
	for _, c := range []struct{ uid, gid, mode, wantUID, wantGID, wantMode uint32 }{
		{0, 0, 0o700, 1000, 1000, 0o755}, {0, 0, 0o2770, 1000, 0, 0o2775}, {2000, 3000, 0o700, 2000, 3000, 0o2775},
	} {
		w.daemon.kill()
		w.must("unmount", w.source)
		w.wantOwner(0, 0, 0o700)
		must(t, os.Chown(w.source, int(c.uid), int(c.gid)))
		must(t, unix.Chmod(w.source, c.mode))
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
		pod := &world{t: t, source: w.source}
		d := pod.command()
		d.cmd.Args, d.cmd.Env = []string{"tierfs", "release", w.source}, append(d.cmd.Env, "TIERFS_POD="+w.source)
		pod.launch(d).await(t, "waiting for the end", 1)
		pod.stop()
	}
	w.mount()
	release()
	w.must("status", w.source)
	w.daemon.kill()
	if release(); w.isMounted() {
		t.Error("the dead mount remains")
	}
}

func TestSidecar(t *testing.T) {
	w := newWorld(t, 0)
	volume, file := t.TempDir(), filepath.Join(t.TempDir(), "tierfs.toml")
	must(t, unix.Mount("volume", volume, "tmpfs", 0, "uid=1001,gid=7,mode=2775"))
	t.Cleanup(func() { must(t, unix.Unmount(volume, unix.MNT_DETACH)) })
	must(t, unix.Mount("", volume, "", unix.MS_PRIVATE, ""))
	w.source = filepath.Join(volume, "log")
	t.Cleanup(w.detach)
	w.fails(2, []string{"TIERFS_POD", "TIERFS_BROKER"}, "mount", "--sidecar", "fs:"+w.store, w.source)
	w.env = []string{"TIERFS_POD=" + volume}
	w.fails(1, []string{"subPath"}, "mount", "--sidecar", "fs:"+w.store, volume)
	w.fails(1, []string{"Bidirectional"}, "mount", "--sidecar", "fs:"+w.store, w.source)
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
	replaceFile(t, file, []byte("not TOML"))
	d.await(t, "reloading the settings failed", 1)
	replaceFile(t, file, []byte("retention.disk_high_percent = 99\n"))
	wait.Eventually(t, "the new setting applies", func() bool { return w.status().Disk.HighPercent == 99 })
	w.stop()
}
