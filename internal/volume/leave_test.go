package volume

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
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

func (w *world) shell(command string) {
	w.t.Helper()
	cmd := exec.Command("sh", "-c", command)
	cmd.Dir = w.path
	if out, err := cmd.CombinedOutput(); err != nil {
		w.t.Fatalf("%s: %v: %s", command, err, out)
	}
}
