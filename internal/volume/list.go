package volume

import (
	"sync"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// ListEntry is one entry of a directory as the broker sees it.
type ListEntry struct {
	Name string
	Type uint32 // S_IFREG, S_IFDIR and so on
	Ino  uint64
}

// List returns all entries of a directory as the broker sees them, in no order. It excludes
// concurrent renames by evictions, so that every segment appears exactly once.
func (ns *Namespace) List(d Dir) ([]ListEntry, error) {
	if err := ns.scanner.ensureDir(d); err != nil {
		return nil, err
	}
	var out []ListEntry
	remote := map[string]int{}
	err := ns.disk.WithoutSwaps(d.Handle, func() error {
		raw, err := rawList(d.FD)
		out = toVisible(raw, remote, func(backingName string) (string, bool) { return ns.visibleName(d, backingName) })
		return err
	})
	if err != nil {
		return nil, err
	}
	return withoutShadowed(out, remote), nil
}

// toVisible replaces the backing names with visible names in place, and drops the hidden entries.
// It stores the indexes of the entries whose backing name differs in remote.
func toVisible(raw []ListEntry, remote map[string]int, visible func(backingName string) (string, bool)) []ListEntry {
	out := raw[:0]
	for _, e := range raw {
		name, ok := visible(e.Name)
		if !ok {
			continue
		}
		if name != e.Name {
			if e.Type == unix.S_IFDIR {
				continue // a directory is not a marker, and the name is reserved
			}
			remote[name] = len(out)
			e.Name = name
		}
		out = append(out, e)
	}
	return out
}

// withoutShadowed drops the remote entries for which a local file of the same name exists.
func withoutShadowed(entries []ListEntry, remote map[string]int) []ListEntry {
	if len(remote) == 0 {
		return entries
	}
	shadowed := map[int]bool{}
	for i, e := range entries {
		if j, ok := remote[e.Name]; ok && j != i {
			shadowed[j] = true
		}
	}
	if len(shadowed) == 0 {
		return entries
	}
	out := entries[:0]
	for i, e := range entries {
		if !shadowed[i] {
			out = append(out, e)
		}
	}
	return out
}

// A listBuffer receives the result of one getdents64(2). It fits a partition of 500 segments.
type listBuffer [128 << 10]byte

// listBuffers reuses buffers, because a starting broker lists thousands of directories.
var listBuffers = sync.Pool{New: func() any { return new(listBuffer) }}

// rawList reads the entries of a backing directory through a new descriptor.
func rawList(dir int) ([]ListEntry, error) {
	fd, err := linux.Open(dir, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	buf := listBuffers.Get().(*listBuffer)
	defer listBuffers.Put(buf)
	var out []ListEntry
	for {
		n, err := unix.Getdents(fd, buf[:])
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return nil, linux.PathError("getdents", "", err)
		}
		if n == 0 {
			return out, nil
		}
		out = appendDirents(out, buf[:n])
	}
}

// appendDirents decodes linux_dirent64 records (getdents64(2)): inode u64@0,
// offset u64@8, record length u16@16, type u8@18, name@19 to a NUL.
func appendDirents(out []ListEntry, b []byte) []ListEntry {
	for len(b) > 19 {
		length := int(b[16]) | int(b[17])<<8
		if length < 20 || length > len(b) {
			return out
		}
		rec := b[:length]
		b = b[length:]
		name := rec[19:]
		for i, c := range name {
			if c == 0 {
				name = name[:i]
				break
			}
		}
		if s := string(name); s != "." && s != ".." {
			var ino uint64
			for i := 7; i >= 0; i-- {
				ino = ino<<8 | uint64(rec[i])
			}
			out = append(out, ListEntry{Name: s, Type: uint32(rec[18]) << 12, Ino: ino})
		}
	}
	return out
}
