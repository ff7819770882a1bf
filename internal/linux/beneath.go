package linux

import (
	"errors"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// The daemon is root, and the broker's user chooses the names in a log directory. The functions in this
// file therefore resolve a name only beneath its directory, and follow no symlink in any element.
// They fail with ENOTDIR if a parent is a symlink, and with EXDEV if a name would leave the directory.

// ErrNotRegular means that a name refers to a directory, a FIFO or a device instead of a file.
var ErrNotRegular = errors.New("not a regular file")

// Open opens name; flags and mode are as for openat(2), with O_NOFOLLOW and O_CLOEXEC. Without
// O_DIRECTORY or O_PATH it opens only a regular file, and does not wait for the other end of a FIFO.
func Open(dir int, name string, flags int, mode uint32) (int, error) {
	mayHaveAnyType := flags&(unix.O_DIRECTORY|unix.O_PATH|unix.O_EXCL) == 0
	if mayHaveAnyType {
		flags |= unix.O_NONBLOCK
	}

	fd, err := OpenAny(dir, name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, mode)
	if err != nil || !mayHaveAnyType {
		return fd, PathError("open", name, err)
	}

	var st unix.Stat_t
	err = unix.Fstat(fd, &st)
	if err == nil && st.Mode&unix.S_IFMT != unix.S_IFREG {
		err = ErrNotRegular
	}
	if err != nil {
		_ = unix.Close(fd)
		return -1, PathError("open", name, err)
	}
	return fd, nil
}

// OpenAny opens a file of any type with exactly these flags, and returns a bare errno. It prefers openat2
// for a path, because that needs no descriptors for the parents, of which the process may have none left.
// A seccomp filter may refuse that call, and its errors are less precise.
func OpenAny(dir int, name string, flags int, mode uint32) (fd int, err error) {
	if strings.Contains(name, "/") {
		how := unix.OpenHow{Flags: uint64(flags), Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS}
		if flags&unix.O_CREAT != 0 {
			how.Mode = uint64(mode)
		}
		if fd, err := unix.Openat2(dir, name, &how); err == nil || err == unix.ENOENT {
			return fd, err
		}
	}

	fd = -1
	err = inParent(dir, name, func(parent int, base string) (err error) {
		fd, err = unix.Openat(parent, base, flags, mode)
		return err
	})
	return fd, err
}

// Stat reads the attributes of name, which may be a symlink.
func Stat(dir int, name string, st *unix.Stat_t) error {
	return PathError("stat", name, inParent(dir, name, func(parent int, base string) error {
		return unix.Fstatat(parent, base, st, unix.AT_SYMLINK_NOFOLLOW)
	}))
}

// ModTime returns the mtime of name, or the zero time if that cannot be read.
func ModTime(dir int, name string) time.Time {
	var st unix.Stat_t
	if Stat(dir, name, &st) != nil {
		return time.Time{}
	}
	return time.Unix(st.Mtim.Unix())
}

// Mkdir creates a directory.
func Mkdir(dir int, name string, mode uint32) error {
	return PathError("mkdir", name, inParent(dir, name, func(parent int, base string) error {
		return unix.Mkdirat(parent, base, mode)
	}))
}

// Unlink removes name; flags are as for unlinkat(2).
func Unlink(dir int, name string, flags int) error {
	return PathError("unlink", name, inParent(dir, name, func(parent int, base string) error {
		return unix.Unlinkat(parent, base, flags)
	}))
}

// Rename renames a file; flags are as for renameat2(2).
func Rename(oldDir int, oldName string, newDir int, newName string, flags uint) error {
	return PathError("rename", oldName, inParent(oldDir, oldName, func(oldParent int, oldBase string) error {
		return inParent(newDir, newName, func(newParent int, newBase string) error {
			return unix.Renameat2(oldParent, oldBase, newParent, newBase, flags)
		})
	}))
}

// inParent makes a system call with the last element of name and the directory that contains it. It
// opens the parents one by one, because only open has a variant that refuses symlinks in a path.
func inParent(dir int, name string, call func(parent int, base string) error) error {
	first, rest, nested := strings.Cut(name, "/")
	if first == ".." || strings.HasPrefix(name, "/") {
		return unix.EXDEV
	}
	if !nested {
		return Retry(func() error { return call(dir, name) })
	}

	var parent int
	err := Retry(func() (err error) {
		parent, err = unix.Openat(dir, first, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		return err
	})
	if err != nil {
		return err
	}
	defer unix.Close(parent)
	return inParent(parent, rest, call)
}
