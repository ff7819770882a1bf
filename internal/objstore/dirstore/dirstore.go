// Package dirstore is the backend "fs": an object store in a directory of a local or network file
// system.
//
// The store's directory contains:
//
//	KEY            A regular file for each object; a slash in the key is a
//	               directory separator. The file contains exactly the object's
//	               bytes. The extended attribute user.tierfs contains the
//	               object's checksum and metadata as JSON:
//	               {"crc64nvme":"0011223344556677","metadata":{"endoffset":"41"}}
//	.tierfs-tmp/   Objects that are being written, under random names. Each
//	               writer holds an flock on its file. An unlocked file was left
//	               by a crash, and is removed when the store is opened.
//	.tierfs-store  The sentinel file, which distinguishes the store from the
//	               empty directory under its mount point. Only its existence
//	               matters. An older store gets the file with its next Put.
//
// A copy of the store must preserve extended attributes (cp -a, rsync -X, tar --xattrs). A file
// without the attribute is an object without a checksum or metadata.
//
// Put writes and syncs the file in .tierfs-tmp, gives the file its final name, and syncs the
// directories up to the root, so a partial object is never visible. With IfAbsent the name is
// created by link(2), which fails if the name exists; otherwise by rename(2). Delete removes
// directories that became empty. Several processes may use the same directory.
//
// A [Store] accesses its directory through a file descriptor, so a later mount over the path has no
// effect. A [PathStore] resolves a path for each call, and uses the file system that is mounted there
// at the time, provided that it has the sentinel file. Symlinks below the store's directory are not
// followed. A key cannot be the directory of another key ("a" and "a/b"): the later Put fails with
// ErrInvalid.
package dirstore

import (
	"fmt"

	"github.com/tierfs/tierfs/internal/objstore"
	"golang.org/x/sys/unix"
)

const (
	tmpDir = ".tierfs-tmp"
	xattr  = "user.tierfs"
)

// Store is an objstore.Store in a directory.
type Store struct {
	root int // the directory, open for reading
	tmp  int // .tierfs-tmp
}

var _ objstore.Store = (*Store)(nil)

// Open opens the directory at path, which must exist; see New.
func Open(path string) (*Store, error) {
	fd, err := unix.Open(path, unix.O_DIRECTORY|unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("directory %s: %w", path, err)
	}
	defer unix.Close(fd)
	s, err := New(fd)
	if err != nil {
		return nil, fmt.Errorf("directory %s: %w", path, err)
	}
	return s, nil
}

// New returns the store in the directory dir. The caller keeps ownership of the descriptor. New
// fails if the file system cannot support a store (read-only, no extended attributes or no hard
// links), and removes temporary files that a crash left.
func New(dir int) (*Store, error) {
	root, err := unix.Openat(dir, ".", unix.O_DIRECTORY|unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open: %w", err)
	}
	s := &Store{root: root, tmp: -1}
	if err := s.prepare(); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// Close closes the directory. No call may be in flight.
func (s *Store) Close() error {
	s.closeTmp()
	return unix.Close(s.root)
}

func (s *Store) closeTmp() {
	if s.tmp >= 0 {
		unix.Close(s.tmp)
	}
	s.tmp = -1
}
