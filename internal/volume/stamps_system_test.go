//go:build system

package volume

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

func TestSegmentInDoubtIsCompared(t *testing.T) {
	unstamp := func(w *world) { w.do(unix.Removexattr(firstMarkerPath(w), backing.StampAttribute)) }
	damageRecord := func(w *world) { w.write(filepath.Join(backing.StateDir, backing.CleanUnmountFile), []byte("{")) }
	upgradeFromOlder := func(w *world) {
		w.do(unmountCleanly(w)) // as an older version has left it
		w.takeOver(nil)
		w.v.Stamps.Inherit(0)
	}
	// The fingerprint changes while the segment's inode does not, as on a copy of the disk's blocks.
	otherFingerprint := func(w *world) { w.shell("cp -a .tierfs/volume copy && mv copy .tierfs/volume") }
	rollBack := func(w *world) {
		var epoch backing.Epoch
		w.do(backing.ReadJSON(w.v.Disk.State, backing.EpochFile, &epoch))
		inOrder(claimed, remount)(w)
		w.do(backing.WriteJSON(w.v.Disk.State, backing.EpochFile, epoch))
		crashDaemon(w)
		remount(w)
		if err := claim(w); !errors.Is(err, ownership.ErrNotOwner) {
			w.t.Fatalf("the rollback was not noticed: %v", err)
		}
		w.do(w.v.Owner.Take(w.t.Context(), false))
	}
	restoreState := func(w *world) {
		w.do(backing.Guard(w.root, "tierfs"))
		w.do(unmountCleanly(w))
		w.do(backing.SaveState(w.root))
		w.close()
		w.shell("rm -rf .tierfs && mv *RUN-tierfs*/state/.tierfs* .")
		root, err := os.Open(w.path)
		w.do(err)
		w.do(errors.Join(backing.Unpack(int(root.Fd())), root.Close()))
		w.open()
	}
	resumedRehydration := func(w *world) {
		w.do(evictFirst(w))
		w.crashIn("rehydrate:fsync", func() { _ = rehydrate(w) })
		w.takeOver(func(o *Options) { o.takeoverCompareLimit = 1 })
		w.wantState("t-0", w.starts[0], Rehydrating)
		w.do(rehydrate(w))
	}

	runAfterUpload(t, map[string]func(*world){
		"unclean end":                  crashMount,
		"unclean end, then clean ones": inOrder(crashMount, remount, crashDaemon),
		"unclean end, then chmod":      inOrder(crashMount, chmodFirst, renameAndBack, remount),
		"upload by an older version":   whileUnmounted(unstamp),
		"mount by an older version":    withoutNotingMount(claimed),
		"upgrade from an older one":    upgradeFromOlder,
		"damaged record":               whileUnmounted(damageRecord),
		"chmod without the mount":      whileUnmounted(func(w *world) { w.do(os.Chmod(firstPath(w), 0o640)) }),
		"file restored":                whileUnmounted(func(w *world) { w.shell(fmt.Sprintf("cp -a %s copy && mv copy %[1]s", firstPath(w))) }),
		"other fingerprint":            whileUnmounted(otherFingerprint),
		"rollback":                     rollBack,
		"rollback, then remount":       inOrder(rollBack, remount),
		"state from the guard":         restoreState,
		"resumed rehydration":          inOrder(resumedRehydration, remount),
	}, func(w *world) { w.wantEvicted(true) })
}

// On ext4 with inodes of 128 bytes, a change in the second of the upload would keep the ctime.
func TestChangeIsCaughtWithCoarseTimestamps(t *testing.T) {
	image, point := filepath.Join(t.TempDir(), "image"), t.TempDir()
	disktest.Run(t, "mkfs.ext4", "-q", "-F", "-I", "128", image, "300M")
	disktest.Attach(t, "mount", "-o", "loop", image, point)
	t.Cleanup(func() { disktest.Unmount(t, point) })

	w := newFullWorldOn(t, point, 8, 0, 1, 1).world
	remount(w) // begins a new second
	chmodFirst(w)
	whileUnmounted(changeBehindMount)(w)
	w.wantChangeCaught()
}

// A full disk is when an eviction is most urgent.
func TestStampsOnFullDisk(t *testing.T) {
	w := newFullWorldOn(t, disktest.Mount(t, disktest.Ext4, disktest.Smallest, ""), 80, 0, 1, 1)
	w.fillDisk()
	remount(w.world)
	w.wantEvicted(false)
}
