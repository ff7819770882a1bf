package volume

import (
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
)

// Location returns the partition of a segment and the name of its file. The partition is nil for
// any other file.
func (f *File) Location() (_ *Partition, name string) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	f.table.mu.RLock()
	defer f.table.mu.RUnlock()

	for _, l := range f.links {
		_, isSegment := backing.SegmentBaseOffset(l.name)
		if p := f.table.partitions[l.dir()]; p != nil && isSegment {
			return p, l.name
		}
	}
	return nil, ""
}

// InvalidateActive makes the kernel forget the attributes of the partition's last segment, so that
// it sends a GETATTR before the next write. It returns that segment and its inode number, or nil if
// the partition has no segment.
func (p *Partition) InvalidateActive() (active *File, inode uint64, err error) {
	p.table.mu.RLock()
	if entries := p.segments.entries; len(entries) > 0 {
		active = entries[len(entries)-1].file
	}
	p.table.mu.RUnlock()
	if active == nil {
		return nil, 0, nil
	}
	p.table.notifyAttrChange(active.handle)

	fd, err := active.open(unix.O_PATH)
	if err != nil {
		return nil, 0, err
	}
	defer unix.Close(fd)

	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return nil, 0, err
	}
	return active, st.Ino, nil
}
