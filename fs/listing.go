package fs

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/tier"
)

// A listing holds the names of an open directory as they were when it was last read from its start: "." and "..", then the visible names in the order
// of their offsets. The offset of a name depends only on the name. So if another daemon reads the directory again and goes on at an offset, each name
// that was there all the time is returned exactly once.
type listing struct {
	mu    sync.Mutex
	names []listed // guarded by mu; nil before the first read. The elements never change.
}

type listed struct {
	tier.ListEntry
	off uint64
}

func (e listed) dirent() fuse.DirEntry {
	return fuse.DirEntry{Name: e.Name, Ino: e.Ino, Mode: e.Type, Off: e.off}
}

// Offsets of "." and "..", and the form of the others: 56 bits of the name's hash, which are never 0, above 7 bits that count the names with the same
// hash. That makes 63 bits, as seekdir(3) needs.
const (
	dotOffset    = 1
	dotDotOffset = 2
	countBits    = 7
)

func isDots(name string) bool { return name == "." || name == ".." }

// list returns the names of an open directory behind an offset. Offset 0 reads the directory again.
func (f *fileSystem) list(o *openFile, off uint64) ([]listed, error) {
	l := &o.listing
	l.mu.Lock()
	defer l.mu.Unlock()
	if off == 0 || l.names == nil {
		names, err := f.readNames(o)
		if err != nil {
			return nil, err
		}
		l.names = names
	}
	i, found := slices.BinarySearchFunc(l.names, off, func(e listed, off uint64) int { return cmp.Compare(e.off, off) })
	if found {
		i++
	}
	return l.names[i:], nil
}

func (f *fileSystem) readNames(o *openFile) ([]listed, error) {
	names, err := f.volume.List(tier.Dir{FD: o.fd, Handle: o.node.handle})
	if err != nil {
		return nil, err
	}
	self, err := inodeNumber(o.fd, ".")
	up := self // ".." of the root: what is above the source is not shown
	if err == nil && !o.node.isRoot() {
		up, err = inodeNumber(o.fd, "..")
	}
	if err != nil {
		return nil, err
	}
	return slices.Insert(inOrder(names, xxh3.HashString), 0,
		listed{tier.ListEntry{Name: ".", Type: unix.S_IFDIR, Ino: self}, dotOffset},
		listed{tier.ListEntry{Name: "..", Type: unix.S_IFDIR, Ino: up}, dotDotOffset}), nil
}

// inodeNumber returns that of a name in a directory. Where the mount covers its source, ".." of a partition is the root of the mount. The flag keeps
// the kernel from asking this daemon about it: a daemon that is killed while it waits for itself never ends, and so gets no successor.
func inodeNumber(dir int, name string) (uint64, error) {
	var st unix.Statx_t
	err := unix.Statx(dir, name, unix.AT_SYMLINK_NOFOLLOW|unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &st)
	return st.Ino, err
}

// inOrder computes the offsets of names and sorts the names by them.
func inOrder(names []tier.ListEntry, hash func(string) uint64) []listed {
	out := make([]listed, len(names))
	for i, e := range names {
		out[i] = listed{e, max(hash(e.Name)>>8, 1) << countBits}
	}
	slices.SortFunc(out, func(a, b listed) int {
		if a.off != b.off {
			return cmp.Compare(a.off, b.off)
		}
		return strings.Compare(a.Name, b.Name)
	})
	for i := 1; i < len(out); i++ {
		if out[i].off <= out[i-1].off { // the same hash
			out[i].off = out[i-1].off + 1
		}
	}
	return out
}
