package dirstore

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// sentinelName is the name of the file that distinguishes a store from the empty directory under
// its mount point.
const sentinelName = ".tierfs-store"

const sentinelText = "This directory is an object store of tierfs. By this file tierfs knows that the store's file system is mounted: leave it here.\n"

// Initialise turns the existing directory at path into a store by creating the sentinel file, if
// that is missing. It fails in the same cases as New.
func Initialise(path string) error {
	s, err := Open(path)
	if err != nil {
		return err
	}
	if err := errors.Join(s.writeSentinel(), s.Close()); err != nil {
		return fmt.Errorf("directory %s: %w", path, err)
	}
	return nil
}

// Initialised reports whether the directory at path has the sentinel file.
func Initialised(path string) bool {
	fd, err := unix.Open(path, unix.O_DIRECTORY|unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	return Candidate{fd}.HasSentinel()
}

// writeSentinel durably creates the sentinel file if it is missing. Only the file's existence
// matters, not its content.
func (s *Store) writeSentinel() error {
	if (Candidate{s.root}).HasSentinel() {
		return nil
	}
	fd, err := unix.Openat(s.root, sentinelName, unix.O_WRONLY|unix.O_CREAT|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o644)
	if err != nil {
		return fmt.Errorf("create %s: %w", sentinelName, err)
	}
	err = errors.Join(pwriteAll(fd, []byte(sentinelText), 0), unix.Fsync(fd), unix.Close(fd), unix.Fsync(s.root))
	if err != nil {
		return fmt.Errorf("create %s: %w", sentinelName, err)
	}
	return nil
}

// Candidate is a candidate directory for a store.
type Candidate struct{ root int }

// HasSentinel reports whether the directory has the sentinel file.
func (f Candidate) HasSentinel() bool { return f.exists(sentinelName) }

// WasOpened reports whether a store was ever opened in the directory, even if only for a probe. This is
// the only evidence in older stores that have no sentinel file.
func (f Candidate) WasOpened() bool { return f.exists(tmpDir) }

// Has reports whether there are objects whose keys begin with dir and a slash.
func (f Candidate) Has(dir string) bool {
	s := Store{root: f.root}
	fd, err := s.open(dir, unix.O_DIRECTORY)
	if err != nil {
		return false
	}
	unix.Close(fd)
	return true
}

func (f Candidate) exists(name string) bool {
	var st unix.Stat_t
	return unix.Fstatat(f.root, name, &st, unix.AT_SYMLINK_NOFOLLOW) == nil
}
