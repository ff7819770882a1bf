//go:build nightly

package main

import (
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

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
