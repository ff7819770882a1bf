//go:build nightly

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/serial"
)

// hang covers a directory with a FUSE mount that never responds, like a NAS that is unreachable.
// The returned function removes that mount.
func hang(t *testing.T, dir string) (remove func()) {
	t.Helper()
	must(t, os.MkdirAll(dir, 0o755))
	fuse, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	must(t, err)
	must(t, unix.Mount("nas", dir, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", fuse)))

	remove = sync.OnceFunc(func() {
		must(t, unix.Close(fuse))
		must(t, serial.Do(serial.Unmount, func() error { return unix.Unmount(dir, unix.MNT_DETACH) }))
	})
	t.Cleanup(remove)
	return remove
}

// The name kafka-1 could also be that of a partition, so tierfs examines the parent directory.
func TestHungSibling(t *testing.T) {
	for _, name := range []string{"kafka", "kafka-1"} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 2)
			parent := filepath.Dir(w.backingDir)
			must(t, os.Rename(w.backingDir, filepath.Join(parent, name)))
			w.backingDir = filepath.Join(parent, name)
			hang(t, filepath.Join(parent, "nas"))

			w.wantOutput(0, "can be mounted", "doctor", "--store", "fs:"+w.store, w.backingDir)
			w.wantOutput(1, "is only a part of", "mount", "--store", "fs:"+w.store, w.backingDir+"/orders-0")
			w.mount()
			w.readBack()
			w.stop()
		})
	}
}

// A volume mounts and unmounts while its store hangs, and uses the store when it is back.
func TestHungStoreOfKnownVolume(t *testing.T) {
	w := newWorld(t, 2)
	nas := t.TempDir()
	w.store = filepath.Join(nas, "kafka")
	must(t, os.Mkdir(w.store, 0o755))
	w.mount()
	w.must("evict", "--all", w.backingDir)
	w.stop()

	remove := hang(t, nas)
	w.wantDiagnosis(1, w.store+" does not respond")
	w.mount()
	w.stop()

	w.mount()
	w.daemon.await(t, "the store is unavailable", 1)
	if text, _ := w.daemon.log(); !strings.Contains(text, w.store+" does not respond") {
		t.Errorf("the log does not name the cause:\n%s", text)
	}
	remove()
	w.readBack()
	w.stop()
}

// Each command that needs a hung store ends with the cause, and a first mount unlocks its directory.
func TestHungStoreEndsCommands(t *testing.T) {
	nas := t.TempDir()
	hang(t, nas)

	var commands sync.WaitGroup
	for _, store := range []string{nas, nas + "/below/kafka"} {
		for _, command := range []string{"probe STORE", "topics --from STORE", "doctor --store STORE DIR", "mount --store STORE DIR"} {
			w := newWorld(t, 1)
			args := strings.Fields(strings.NewReplacer("STORE", "fs:"+store, "DIR", w.backingDir).Replace(command))
			commands.Go(func() {
				w.wantOutput(1, "store.fs.path|respond", args...)
				w.wantOutput(0, "can be mounted", "doctor", "--store", "fs:"+w.store, w.backingDir)
			})
		}
	}
	commands.Wait()
}
