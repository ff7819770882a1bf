// Package vfs is the file interface of the simulated brokers and operators. It has two implementations:
// [OS] makes system calls, and package simfs calls a volume directly, in simulated time.
package vfs

import (
	"io"
	"io/fs"
	"time"

	"golang.org/x/sys/unix"
)

// FS has the system calls on paths, which must be absolute and clean. Errors are those of package os.
type FS interface {
	// OpenFile supports the access modes, O_CREAT, O_EXCL and O_TRUNC. A new file gets the mode 0644.
	OpenFile(path string, flag int) (File, error)
	Stat(path string) (Info, error)
	Lstat(path string) (Info, error)
	// Names returns the entries of a directory in ascending order.
	Names(dir string) ([]string, error)
	SyncDir(dir string) error

	Mkdir(path string) error
	Symlink(target, path string) error
	Readlink(path string) (string, error)
	Link(from, to string) error
	// Rename fails with EXDEV across the boundary of a mount.
	Rename(from, to string) error
	// Remove removes a file, a symlink or an empty directory.
	Remove(path string) error

	Chmod(path string, mode fs.FileMode) error
	Chown(path string, user User) error
	SetModTime(path string, t time.Time) error
}

// File is an open regular file.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Name() string
	Stat() (Info, error)
	Truncate(size int64) error
	PunchHole(off, size int64) error
	Sync() error
	// Lock takes a write lock on the whole file until Close, or fails.
	Lock() error
}

// User is the owner of a file.
type User struct{ UID, GID int }

// Info has the attributes of a file.
type Info struct {
	Type    uint32      // unix.S_IFREG, unix.S_IFDIR and so on
	Mode    fs.FileMode // only the permission bits
	Size    int64
	Links   int
	Owner   User
	ModTime time.Time
}

// IsRegular reports whether the file is a regular file.
func (i Info) IsRegular() bool { return i.Type == unix.S_IFREG }

// IsDir reports whether the file is a directory.
func (i Info) IsDir() bool { return i.Type == unix.S_IFDIR }

// IsSymlink reports whether the file is a symlink.
func (i Info) IsSymlink() bool { return i.Type == unix.S_IFLNK }

// InfoOf converts the result of stat(2).
func InfoOf(st *unix.Stat_t) Info {
	return Info{
		Type: st.Mode & unix.S_IFMT, Mode: fs.FileMode(st.Mode).Perm(), Size: st.Size, Links: int(st.Nlink),
		Owner: User{int(st.Uid), int(st.Gid)}, ModTime: time.Unix(st.Mtim.Unix()),
	}
}
