package fs

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/volume"
)

// A listing is a snapshot of an open directory from when it was last read from the start. It
// contains "." and "..", followed by the visible names in the order of their offsets. The offset of
// a name depends only on the name. If another daemon reads the directory again and continues at an
// offset, each name that existed throughout is therefore returned exactly once.
type listing struct {
	mu    sync.Mutex
	names []dirEntry // guarded by mu; nil before the first read; the elements are immutable
}

type dirEntry struct {
	volume.ListEntry
	off uint64
}

func (e dirEntry) dirent() fuse.DirEntry {
	return fuse.DirEntry{Name: e.Name, Ino: e.Ino, Mode: e.Type, Off: e.off}
}

// "." and ".." have fixed offsets. Every other offset consists of 56 bits of the name's hash, which
// are never all 0, followed by 7 bits that number the names with the same hash. That makes 63 bits,
// as seekdir(3) requires.
const (
	dotOffset    = 1
	dotDotOffset = 2
	countBits    = 7
)

func isDots(name string) bool { return name == "." || name == ".." }

// list returns the entries of an open directory after an offset. Offset 0 reads the directory
// again.
func (f *fileSystem) list(o *openFile, off uint64) ([]dirEntry, error) {
	l := &o.readState().listing
	l.mu.Lock()
	defer l.mu.Unlock()
	if off == 0 || l.names == nil {
		names, err := f.readNames(o)
		if err != nil {
			return nil, err
		}
		l.names = names
	}
	i, found := slices.BinarySearchFunc(l.names, off, func(e dirEntry, off uint64) int {
		return cmp.Compare(e.off, off)
	})
	if found {
		i++
	}
	return l.names[i:], nil
}

func (f *fileSystem) readNames(o *openFile) ([]dirEntry, error) {
	names, err := f.volume.Namespace.List(volume.Dir{FD: o.fd, Handle: o.node.handle()})
	if err != nil {
		return nil, err
	}
	self, err := inodeNumber(o.fd, ".")
	up := self // the root's ".." is the root, which hides the backing directory's parent
	if err == nil && !o.node.isRoot() {
		up, err = inodeNumber(o.fd, "..")
	}
	if err != nil {
		return nil, err
	}
	return slices.Insert(assignOffsets(names, xxh3.HashString), 0,
		dirEntry{volume.ListEntry{Name: ".", Type: unix.S_IFDIR, Ino: self}, dotOffset},
		dirEntry{volume.ListEntry{Name: "..", Type: unix.S_IFDIR, Ino: up}, dotDotOffset}), nil
}

// inodeNumber returns the inode number of a name in a directory. If the mount covers its backing
// directory, ".." of a partition is the root of the mount. AT_STATX_DONT_SYNC keeps the kernel from
// sending a request to this daemon in that case. A daemon that is killed while it waits for itself
// never exits, and so is never replaced.
func inodeNumber(dir int, name string) (uint64, error) {
	var st unix.Statx_t
	err := unix.Statx(dir, name, unix.AT_SYMLINK_NOFOLLOW|unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &st)
	return st.Ino, err
}

// assignOffsets computes the offset of each name, and returns the entries sorted by offset.
func assignOffsets(names []volume.ListEntry, hash func(string) uint64) []dirEntry {
	out := make([]dirEntry, len(names))
	for i, e := range names {
		out[i] = dirEntry{e, max(hash(e.Name)>>8, 1) << countBits}
	}
	slices.SortFunc(out, func(a, b dirEntry) int {
		if a.off != b.off {
			return cmp.Compare(a.off, b.off)
		}
		return strings.Compare(a.Name, b.Name)
	})
	for i := 1; i < len(out); i++ {
		if out[i].off <= out[i-1].off { // hash collision
			out[i].off = out[i-1].off + 1
		}
	}
	return out
}
