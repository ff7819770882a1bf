//go:build ci

package main

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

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
		w.must("seed", w.backingDir, partition)
		for name, want := range map[string]uint32{"": c.dir, "00000000000000000000.index": c.file, "leader-epoch-checkpoint": c.file} {
			var st unix.Stat_t
			must(t, unix.Stat(filepath.Join(w.backingDir, partition, name), &st))
			if st.Uid != c.uid || st.Gid != 7 || st.Mode&0o777 != want {
				t.Errorf("%s/%s has %d:%d %o, want %d:7 %o", partition, name, st.Uid, st.Gid, st.Mode&0o777, c.uid, want)
			}
		}
	}
}
