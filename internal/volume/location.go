package volume

import "github.com/tierfs/tierfs/internal/backing"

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
// it sends a GETATTR before the next write.
func (p *Partition) InvalidateActive() {
	if active, ok := p.table.activeSegmentOf(p.Path()); ok {
		p.table.notifyAttrChange(active)
	}
}
