package linux

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// A [Handle] identifies an inode of the backing file system by its kernel file handle.
//
// An inode number is not enough, because the file system reuses it after the file is deleted. A
// file handle also contains the inode's generation. A handle therefore refers to the same inode
// across renames, hard links, daemon restarts and reboots, and to nothing once that inode is
// deleted. A Handle has no path and no open descriptor.
//
// A handle is unique only within its file system, and is opened through a descriptor on that file
// system. Obtaining a handle needs no privilege; opening it needs CAP_DAC_READ_SEARCH. The file
// system must support both operations (ext4, XFS, btrfs and tmpfs do; overlayfs only with
// nfs_export=on).
//
// All functions are safe for concurrent use.

const (
	maxBytes = 128 // the kernel's MAX_HANDLE_SZ

	maxReuseRetries = 100 // how often Open retries while the kernel reuses an inode number
	reuseBackoff    = time.Millisecond
)

// ErrInvalidHandle is wrapped by Parse, AppendBinary and Open when the bytes are not a valid handle.
var ErrInvalidHandle = errors.New("invalid file handle")

// Handle identifies an inode of a file system. Handles are comparable: two handles from the same
// file system are equal if and only if they refer to the same inode. The zero value refers to no
// inode.
type Handle struct {
	Type  int32
	Bytes string
}

// HandleAt returns the handle of name in the directory dirfd. An empty name refers to dirfd itself, which
// may then be any type of file. At does not follow symlinks. The descriptor may be O_PATH. Errors
// are *fs.PathError values that wrap the errno: ENOENT, or EOPNOTSUPP if the file system does not
// support handles.
func HandleAt(dirfd int, name string) (Handle, error) {
	flags := 0
	if name == "" {
		flags = unix.AT_EMPTY_PATH
	}
	for {
		// The wrapper grows its buffer and retries on EOVERFLOW.
		fh, _, err := unix.NameToHandleAt(dirfd, name, flags)
		switch {
		case err == nil:
			return Handle{Type: fh.Type(), Bytes: string(fh.Bytes())}, nil
		case !errors.Is(err, unix.EINTR):
			return Handle{}, pathError("name_to_handle_at", dirfd, name, err)
		}
	}
}

// Open opens the inode with the given flags and O_CLOEXEC. mountFD is a descriptor of any file on
// the handle's file system; the kernel rejects an O_PATH descriptor here with EBADF. The flag
// O_PATH opens every type of inode, and is the only way to open a symlink. The caller must close
// the returned descriptor. Errors are *fs.PathError values that wrap the errno and have h.String()
// as the path. ESTALE means that the inode was deleted.
func (h Handle) Open(mountFD int, flags int) (int, error) {
	if err := h.validate(); err != nil {
		return -1, err
	}
	fh := unix.NewFileHandle(h.Type, []byte(h.Bytes))
	for try := 0; ; try++ {
		fd, err := unix.OpenByHandleAt(mountFD, fh, flags|unix.O_CLOEXEC|unix.O_LARGEFILE)
		switch {
		case err == nil:
			return fd, nil
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.ENOMEM) && try < maxReuseRetries:
			// The kernel returns ENOMEM while it reassigns the number of a deleted inode to a new
			// file. The window is short, and there is no event to wait for.
			time.Sleep(reuseBackoff)
		default:
			return -1, &fs.PathError{Op: "open_by_handle_at", Path: h.String(), Err: err}
		}
	}
}

// IsZero reports whether h is the zero value.
func (h Handle) IsZero() bool { return h == Handle{} }

// String returns the type in decimal and the bytes in hex, as in "1:0c00…". The result is meant for
// logs, is stable, and differs for different handles.
func (h Handle) String() string {
	return strconv.Itoa(int(h.Type)) + ":" + hex.EncodeToString([]byte(h.Bytes))
}

func (h Handle) validate() error {
	if n := len(h.Bytes); n == 0 || n > maxBytes {
		return fmt.Errorf("%w: %d handle bytes, want 1 to %d", ErrInvalidHandle, n, maxBytes)
	}
	return nil
}

func pathError(op string, dirfd int, name string, err error) error {
	if name == "" {
		name = "fd " + strconv.Itoa(dirfd)
	}
	return &fs.PathError{Op: op, Path: name, Err: err}
}
