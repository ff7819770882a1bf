//go:build system

package volume

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// If nothing was uploaded, an unmount leaves no state files.
func TestHandBackWithoutUploads(t *testing.T) { bubble(t, testHandBackWithoutUploads) }

func testHandBackWithoutUploads(t *testing.T) {
	w := newWorld(t, 2)
	w.do(os.Chown(w.path, 1234, 1234))
	w.do(w.v.Close())
	w.do(os.RemoveAll(filepath.Join(w.path, ".tierfs")))
	before := w.listBacking(".")
	w.open()
	w.closed()
	if left := w.handBack(); left != (backing.HandBackResult{}) {
		t.Errorf("got %+v", left)
	}
	w.native(0o755)
	var st unix.Stat_t
	w.do(unix.Fstat(w.root, &st))
	if after := w.listBacking("."); !slices.Equal(after, before) || st.Uid != 1234 || st.Gid != 1234 {
		t.Errorf("%v was %v, owner %d", after, before, st.Uid)
	}
}

// If an operator removes .tierfs to start the broker, a copy remains, and the error message
// explains how to restore it.
func TestSavedState(t *testing.T) { bubble(t, testSavedState) }

func testSavedState(t *testing.T) {
	w := newWorld(t, 3)
	w.remote(w.starts[0])
	instance := w.v.Owner.Identity().Instance
	w.closed()
	w.handBack()
	w.do(backing.SaveState(w.root))
	w.do(backing.SaveState(w.root))
	w.do(os.RemoveAll(filepath.Join(w.path, ".tierfs")))
	err := backing.CheckState(t.Context(), w.root)
	if !errors.Is(err, backing.ErrLostState) || !strings.Contains(err.Error(), "mv ") {
		t.Fatal(err)
	}
	_, command, _ := strings.Cut(err.Error(), "`")
	command, _, _ = strings.Cut(command, "`")
	w.shell(command)
	w.do(backing.CheckState(t.Context(), w.root))
	w.do(backing.Unpack(w.root))
	w.open()
	if w.v.Owner.Identity().Instance != instance {
		t.Error("it is another instance")
	}
	w.do(w.v.Owner.Check(t.Context()))
	w.wantContent(w.dir("t-0"), name(w.starts[0]), w.logs[w.starts[0]])
}

// Changes of the backing directory's attributes while the broker runs without tierfs still apply at
// the next mount.
func TestOwnerChangedWhileHandedBack(t *testing.T) { bubble(t, testOwnerChangedWhileHandedBack) }

func testOwnerChangedWhileHandedBack(t *testing.T) {
	w := newWorld(t, 3)
	w.do(os.Chown(w.path, 1234, 1234))
	w.do(w.upload("t-0", w.starts[0]))
	w.closed()
	w.handBack()
	w.do(os.Chown(w.path, 777, 777))
	w.do(backing.Unpack(w.root))
	w.open()
	w.do(w.v.Disk.RestrictAccess())
	if a, err := w.v.Disk.RootAttr(); err != nil || a.UID != 777 || a.GID != 777 {
		t.Errorf("the broker sees %+v, %v", a, err)
	}
}

// An unmount that is interrupted while it removes .tierfs leaves the owner's attributes on the
// backing directory.
func TestHandBackHalfWay(t *testing.T) {
	w := newRealTimeWorld(t, 1, needsUnmount)
	w.do(os.Chown(w.path, 1234, 1234))
	w.closed()
	w.mkdir(".tierfs/held")
	held := filepath.Join(w.path, ".tierfs/held")
	w.do(unix.Mount("none", held, "tmpfs", 0, ""))
	_, err := backing.HandBack(t.Context(), w.root)
	disktest.Unmount(t, held)
	if err == nil {
		t.Fatal("a mount point was removed")
	}
	w.open()
	w.do(w.v.Disk.RestrictAccess())
	if a, err := w.v.Disk.RootAttr(); err != nil || a.UID != 1234 {
		t.Errorf("the broker sees %+v, %v", a, err)
	}
}

// The copy in the guard predates a raise of the format version, and restoring it keeps the
// identity file.
func TestSavedStateOfEarlierFormat(t *testing.T) { bubble(t, testSavedStateOfEarlierFormat) }

func testSavedStateOfEarlierFormat(t *testing.T) {
	w := newWorld(t, 3)
	w.remote(w.starts[0])
	instance := w.v.Owner.Identity().Instance
	id := w.v.Owner.Identity()
	w.closed()
	w.write(".tierfs/volume", fmt.Appendf(nil, `{"id":%q,"name":%q}`, id.ID, id.Name))
	w.do(backing.SaveState(w.root))
	w.open()
	w.closed()
	w.do(os.RemoveAll(filepath.Join(w.path, ".tierfs")))
	w.shell("mv *RUN-tierfs*/state/.tierfs* .")
	w.do(backing.Unpack(w.root))
	w.open()
	if w.v.Owner.Identity().Instance != instance {
		t.Error("it is another instance")
	}
	w.wantCurrentFormat()
}

// On a full disk, packing .tierfs into a file uses the space of the reserve, which is removed.
func TestHandBackOnFullDisk(t *testing.T) {
	w := newFullWorld(t, 0, 2, 1)
	w.do(backing.Guard(w.root, "tierfs"))
	w.do(w.v.Disk.RestrictAccess())
	w.fillDisk()
	w.do(w.v.Close())
	w.v = nil
	if left := w.handBack(); !left.Uploads {
		t.Errorf("got %+v", left)
	}
	w.do(backing.Unpack(w.root))
	w.open()
	w.wantState("t-0", w.starts[0], Uploaded)
}
