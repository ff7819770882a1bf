package volume

import (
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
)

// PartitionDir returns the directory of a file that is named as a segment. ok is false for any other
// file, such as an index.
func PartitionDir(f *File) (dir linux.Handle, ok bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	for _, l := range f.links {
		if _, isSegment := backing.SegmentBaseOffset(l.name); isSegment {
			return l.dir(), true
		}
	}
	return dir, false
}
