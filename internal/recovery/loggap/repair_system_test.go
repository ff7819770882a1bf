//go:build system

package loggap

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
)

func TestBrokerOwnsSetAsideDirectories(t *testing.T) {
	d := newLogDir(t, "t-0")
	d.lose()
	d.must(os.Chown(filepath.Join(d.path, "t-0"), 1234, 5678))
	d.repairs(d.files(), "170-199", 200)
	for _, name := range []string{"t-0/tierfs-gaps", "t-0/tierfs-gaps/170-199"} {
		var st unix.Stat_t
		d.must(unix.Fstatat(d.root, name, &st, 0))
		if st.Uid != 1234 || st.Gid != 5678 || st.Mode&0o777 != 0o750 {
			t.Errorf("%s: owner %d:%d, mode %o", name, st.Uid, st.Gid, st.Mode)
		}
	}
}

// The broker's user can rename another user's directory in a partition.
func TestForeignDirectoryKeepsItsOwner(t *testing.T) {
	path := t.TempDir()
	parent, err := os.Open(path)
	if err := errors.Join(err, os.Chown(path, 1234, 1234), os.MkdirAll(filepath.Join(path, asideDir, "private"), 0o700)); err != nil {
		t.Fatal(err)
	}
	defer parent.Close()
	dir, err := backing.MkdirAsOwner(int(parent.Fd()), asideDir)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(dir)
	if owner, err := linux.OwnerOf(dir); owner.UID != 0 || err != nil {
		t.Errorf("the directory belongs to %v, %v", owner, err)
	}
}
