package estimate

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// open opens a file for reading. It leaves the access time alone if the kernel allows that, which
// it does for the file's owner and for root. It never waits for a FIFO.
func open(path string, flags int) (*os.File, error) {
	flags |= os.O_RDONLY | unix.O_NONBLOCK
	f, err := os.OpenFile(path, flags|unix.O_NOATIME, 0)
	if errors.Is(err, unix.EPERM) {
		return os.OpenFile(path, flags, 0)
	}
	return f, err
}

func readFile(path string) ([]byte, error) {
	f, err := open(path, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

// readDir lists a directory, sorted by name. That puts segments in the order of their offsets.
func readDir(path string) ([]fs.DirEntry, error) {
	f, err := open(path, unix.O_DIRECTORY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	entries, err := f.ReadDir(-1)
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return entries, err
}

// vanished reports whether an error means that the broker has deleted or renamed a file.
func vanished(err error) bool { return errors.Is(err, fs.ErrNotExist) }

// allocated returns the space that a file takes on disk. Preallocated index files are sparse.
func allocated(st *unix.Stat_t) int64 { return st.Blocks * 512 }
