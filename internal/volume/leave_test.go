//go:build system

package volume

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/testutil/disktest"
)

// closed restricts access to the backing directory as a mount does, and closes the volume as an
// unmount does.
func (w *world) closed() {
	w.t.Helper()
	w.do(backing.Guard(w.root, "tierfs"))
	w.do(w.v.Disk.RestrictAccess())
	w.do(w.v.Close())
	w.v = nil
}

func (w *world) handBack() backing.HandBackResult {
	w.t.Helper()
	left, err := backing.HandBack(w.t.Context(), w.root)
	w.do(err)
	return left
}

// native checks that Kafka could start on the backing directory. The root must contain only
// partitions and files, all readable by the broker.
func (w *world) native(mode os.FileMode) {
	w.t.Helper()
	info, err := os.Stat(w.path)
	w.do(err)
	if info.Mode().Perm() != mode {
		w.t.Errorf("the source has mode %v", info.Mode())
	}
	w.do(filepath.WalkDir(w.path, func(path string, e os.DirEntry, err error) error {
		if err != nil || path == w.path {
			return err
		}
		info, err := e.Info()
		switch {
		case err != nil:
			return err
		case e.IsDir() && e.Name() != "t-0":
			w.t.Errorf("Kafka would refuse to start for %s", path)
		case filepath.Dir(path) != w.path && info.Mode().Perm()&0o444 != 0o444:
			w.t.Errorf("Kafka could not read %s: %v", path, info.Mode())
		}
		return nil
	}))
}

// A backing directory without evicted segments is handed back to the broker at unmount. The next
// mount knows its uploads, even if the broker has changed a segment in the meantime.
func TestHandBackWithUploads(t *testing.T) { bubble(t, testHandBackWithUploads) }

func testHandBackWithUploads(t *testing.T) {
	w := newWorld(t, 4)
	w.do(os.Chmod(w.path, 0o750))
	w.do(w.upload("t-0", w.starts[0]))
	w.do(w.upload("t-0", w.starts[1]))
	w.do(w.v.Owner.Check(t.Context()))
	id, objects := w.v.Owner.Identity(), w.logObjects()
	w.closed()
	if left := w.handBack(); !left.Uploads || left.Evicted != 0 {
		t.Errorf("got %+v", left)
	}
	w.native(0o750)
	if again := w.handBack(); !again.Uploads {
		t.Errorf("again: %+v", again)
	}
	if err := backing.CheckState(t.Context(), w.root); err != nil {
		t.Error(err)
	}
	changed := slices.Clone(w.logs[w.starts[1]])
	changed[15]++                              // the leader epoch, which leaves the batch valid
	w.write("t-0/"+name(w.starts[1]), changed) // without tierfs

	w.do(backing.Unpack(w.root))
	w.open()
	if now := w.v.Owner.Identity(); now.ID != id.ID || now.Instance != id.Instance || now.Epoch <= id.Epoch {
		t.Errorf("%+v was %+v", now, id)
	}
	w.do(w.v.Owner.Check(t.Context()))
	w.wantState("t-0", w.starts[0], Uploaded)
	w.do(w.evict("t-0", w.starts[0]))
	if err := w.evict("t-0", w.starts[1]); err == nil {
		t.Error("a segment went that is not what was uploaded")
	}
	w.wantContent(w.dir("t-0"), name(w.starts[0]), w.logs[w.starts[0]])
	w.wantContent(w.dir("t-0"), name(w.starts[1]), changed)
	if got := w.logObjects(); !slices.Equal(got, objects) {
		t.Errorf("the objects were %v and are %v", objects, got)
	}

	w.closed()
	before := w.listBacking(".tierfs")
	if left := w.handBack(); left.Evicted != 1 || !strings.HasPrefix(left.First, "t-0/") {
		t.Errorf("with an evicted segment: %+v", left)
	}
	if info, err := os.Stat(w.path); err != nil || info.Mode().Perm() != 0o700 || !slices.Equal(before, w.listBacking(".tierfs")) {
		t.Errorf("the source is open although a segment is evicted: %v, %v", info.Mode(), err)
	}
}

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

func (w *world) shell(command string) {
	w.t.Helper()
	cmd := exec.Command("sh", "-c", command)
	cmd.Dir = w.path
	if out, err := cmd.CombinedOutput(); err != nil {
		w.t.Fatalf("%s: %v: %s", command, err, out)
	}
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
