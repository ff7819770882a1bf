package dirstore

import (
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
)

// checkKey rejects invalid keys, and the names that the store reserves for itself.
func checkKey(key string) error {
	if err := objstore.CheckKey(key); err != nil {
		return err
	}
	if first, _, _ := strings.Cut(key, "/"); first == tmpDir || first == sentinelName {
		return fmt.Errorf("%w: key %q is reserved", objstore.ErrInvalid, key)
	}
	return nil
}

// readFlags open a file or directory for reading.
const readFlags = unix.O_RDONLY | unix.O_NOFOLLOW | unix.O_CLOEXEC

// chain lists the open directories from the store's root down to the parent of a key's file: fds[0]
// is the root, and fds[i] is names[i-1] in fds[i-1]. close leaves the root open.
type chain struct {
	fds   []int
	names []string
}

func (c *chain) leaf() int { return c.fds[len(c.fds)-1] }

func (c *chain) close() {
	for _, fd := range c.fds[1:] {
		unix.Close(fd)
	}
}

// split returns the directories of key and the name of its file.
func split(key string) (dirs []string, name string) {
	parts := strings.Split(key, "/")
	return parts[:len(parts)-1], parts[len(parts)-1]
}

// descend opens the directories dirs below the root and, if create is set, creates any that are
// missing. It does not follow symlinks.
func (s *Store) descend(dirs []string, create bool) (*chain, error) {
	c := &chain{fds: []int{s.root}}
	for _, name := range dirs {
		fd, err := unix.Openat(c.leaf(), name, readFlags|unix.O_DIRECTORY, 0)
		if create && err == unix.ENOENT {
			if err = unix.Mkdirat(c.leaf(), name, 0o700); err == nil || err == unix.EEXIST {
				fd, err = unix.Openat(c.leaf(), name, readFlags|unix.O_DIRECTORY, 0)
			}
		}
		if err != nil {
			c.close()
			return nil, err
		}
		c.fds = append(c.fds, fd)
		c.names = append(c.names, name)
	}
	return c, nil
}

// sync makes the whole chain durable, from the leaf up. Each directory may have just been created,
// by this writer or by another writer that has not synced it yet.
func (c *chain) sync() error {
	for i := len(c.fds) - 1; i >= 0; i-- {
		if err := unix.Fsync(c.fds[i]); err != nil {
			return err
		}
	}
	return nil
}

// prune removes directories that became empty, from the leaf up. A concurrent writer that finds a
// directory missing creates it again.
func (c *chain) prune() {
	for i := len(c.names) - 1; i >= 0; i-- {
		err := unix.Unlinkat(c.fds[i], c.names[i], unix.AT_REMOVEDIR)
		if err != nil && err != unix.ENOENT {
			return
		}
	}
}

// open opens a path below the root for reading, without following symlinks. It returns ENOENT if
// the path leads nowhere.
func (s *Store) open(path string, flags int) (int, error) {
	fd, err := linux.OpenAny(s.root, path, readFlags|flags, 0)
	return fd, missing(err)
}

// openFile opens an object's file for reading. It returns ENOENT if the object does not exist.
func (s *Store) openFile(key string) (int, unix.Stat_t, error) {
	var st unix.Stat_t
	fd, err := s.open(key, unix.O_NONBLOCK)
	if err != nil {
		return -1, st, err
	}
	if err := unix.Fstat(fd, &st); err != nil {
		unix.Close(fd)
		return -1, st, err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG {
		unix.Close(fd)
		return -1, st, unix.ENOENT
	}
	return fd, st, nil
}

// missing converts the errors that mean that a path leads to no regular file to ENOENT.
func missing(err error) error {
	if err == unix.ENOTDIR || err == unix.ELOOP || err == unix.ENXIO {
		return unix.ENOENT
	}
	return err
}

// failure converts a system call's error to one of objstore's errors.
func (s *Store) failure(op, key string, err error) error {
	if err == nil {
		return nil
	}
	kind := objstore.ErrTransient
	switch {
	case errors.Is(err, unix.ENOENT):
		var st unix.Stat_t
		if unix.Fstat(s.root, &st) == nil && st.Nlink > 0 {
			return fmt.Errorf("%s %s: %w", op, key, objstore.ErrNotFound)
		}
		err = errors.New("the store's directory was removed")
	case errors.Is(err, unix.EACCES), errors.Is(err, unix.EPERM), errors.Is(err, unix.EROFS):
		kind = objstore.ErrAuth
	case op == "put" && (errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT)):
		kind = objstore.ErrFull
	case errors.Is(err, unix.ENAMETOOLONG):
		kind = objstore.ErrInvalid
	case errors.Is(err, unix.EISDIR), errors.Is(err, unix.ENOTDIR), errors.Is(err, unix.ELOOP), errors.Is(err, unix.ENOTEMPTY):
		return fmt.Errorf("%s %s: %w: in a directory store, a key cannot also be the parent directory of another key: %w", op, key, objstore.ErrInvalid, err)
	}
	return fmt.Errorf("%s %s: %w: %w", op, key, kind, err)
}
