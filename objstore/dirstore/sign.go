package dirstore

import (
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"
)

// signName is the file that tells a store from the empty directory below a mount point.
const signName = ".tierfs-store"

const signText = "This directory is an object store of tierfs. By this file tierfs knows that the store's file system is mounted: leave it here.\n"

// Initialise makes the directory at path, which must exist, a store: it gets its sign. It fails as New does. A directory that has
// the sign stays as it is.
func Initialise(path string) error {
	s, err := Open(path)
	if err != nil {
		return err
	}
	if err := errors.Join(s.sign(), s.Close()); err != nil {
		return fmt.Errorf("directory %s: %w", path, err)
	}
	return nil
}

// Initialised reports whether the directory at path has a store's sign.
func Initialised(path string) bool {
	fd, err := unix.Open(path, unix.O_DIRECTORY|unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	return Found{fd}.Signed()
}

// sign writes the sign if it is not there, durably. What counts is that the file is there, not what is in it.
func (s *Store) sign() error {
	if (Found{s.root}).Signed() {
		return nil
	}
	fd, err := unix.Openat(s.root, signName, unix.O_WRONLY|unix.O_CREAT|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o644)
	if err != nil {
		return fmt.Errorf("create %s: %w", signName, err)
	}
	err = errors.Join(pwriteAll(fd, []byte(signText), 0), unix.Fsync(fd), unix.Close(fd), unix.Fsync(s.root))
	if err != nil {
		return fmt.Errorf("create %s: %w", signName, err)
	}
	return nil
}

// Found is a directory in which a store is looked for.
type Found struct{ root int }

// Signed reports whether the directory has a store's sign.
func (f Found) Signed() bool { return f.there(signName) }

// Tried reports whether a store was opened here, if only to see whether it works. Versions of tierfs that wrote no sign left this.
func (f Found) Tried() bool { return f.there(tmpDir) }

// Has reports whether there are objects whose keys begin with dir and a slash.
func (f Found) Has(dir string) bool {
	s := Store{root: f.root}
	c, err := s.descend(strings.Split(dir, "/"), false)
	if err != nil {
		return false
	}
	c.close()
	return true
}

func (f Found) there(name string) bool {
	var st unix.Stat_t
	return unix.Fstatat(f.root, name, &st, unix.AT_SYMLINK_NOFOLLOW) == nil
}
