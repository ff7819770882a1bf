package fakeroot

import (
	"encoding/binary"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

type handle = linux.Handle

// maxPaths bounds the memory for the inodes of tests that have ended.
const maxPaths = 1 << 18

func (s *server) openByHandle(c *call) error {
	const dirArgument, handleArgument, flagsArgument = 0, 1, 2
	const headerSize, maxSize = 8, 128 // of struct file_handle

	raw := make([]byte, headerSize+maxSize)
	if err := c.transfer(unix.ProcessVMReadv, handleArgument, raw); err != nil {
		return err
	}
	size := min(binary.NativeEndian.Uint32(raw), maxSize)
	wanted := handle{Type: int32(binary.NativeEndian.Uint32(raw[4:])), Bytes: string(raw[headerSize:][:size])}

	inode, err := s.find(wanted, c.descriptor(dirArgument))
	if err != nil {
		return err
	}
	defer unix.Close(inode)

	// The kernel passes no descriptor with O_PATH to another process, so the caller gets a readable one.
	flags := int(c.args[flagsArgument]) &^ (unix.O_PATH | unix.O_NOFOLLOW)
	fd, err := unix.Open("/proc/self/fd/"+strconv.Itoa(inode), flags, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return s.respondWith(c, fd)
}

// find opens an inode with O_PATH. It is below the caller's descriptor dir, or the caller has it open.
func (s *server) find(wanted handle, dir string) (fd int, _ error) {
	// Another thread can rename the file during a search, so only two equal searches prove that it is gone.
	var previous map[handle]string
	for {
		if fd, ok := openIfSame(s.paths[wanted], wanted); ok {
			return fd, nil
		}

		found := search(dir)
		if len(s.paths) > maxPaths {
			clear(s.paths)
		}
		maps.Copy(s.paths, found)
		if found[wanted] == "" && maps.Equal(found, previous) {
			return findOpen(wanted, filepath.Dir(dir))
		}
		previous = found
	}
}

// search returns the paths of the inodes below a descriptor's directory.
func search(descriptor string) map[handle]string {
	found := map[handle]string{}
	root, _ := os.Readlink(descriptor) // the walk then finds nothing
	_ = filepath.WalkDir(root, func(path string, _ fs.DirEntry, _ error) error {
		if h, err := linux.HandleAt(unix.AT_FDCWD, path); err == nil {
			found[h] = path
		}
		return nil
	})
	return found
}

// findOpen finds an inode that is unlinked or has moved elsewhere among the descriptors of a process.
func findOpen(wanted handle, descriptors string) (fd int, _ error) {
	entries, err := os.ReadDir(descriptors)
	if err != nil {
		return -1, err
	}
	for _, e := range entries {
		if fd, ok := openIfSame(filepath.Join(descriptors, e.Name()), wanted); ok {
			return fd, nil
		}
	}
	return -1, unix.ESTALE
}

func openIfSame(path string, wanted handle) (fd int, ok bool) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, false
	}
	if h, err := linux.HandleAt(fd, ""); err == nil && h == wanted {
		return fd, true
	}
	_ = unix.Close(fd) // nothing was written
	return -1, false
}
