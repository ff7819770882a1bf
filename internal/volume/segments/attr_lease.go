package segments

import "github.com/tierfs/tierfs/internal/format/backing"

// OnlySentBy reports whether the file is a remote segment that thread tid sends to the broker's
// clients, and that will not be written. A broker appends only to its last segment, so the result
// stays valid until the file is truncated, is opened for writing again, or loses the segments after
// it. Package fs uses it to grant attribute leases.
func (f *File) OnlySentBy(tid uint32) bool {
	f.mu.RLock()
	sole := f.state == Remote && len(f.links) == 1 && f.writers.Load() == 1
	name, _ := f.primaryLink()
	f.mu.RUnlock()
	start, isSegment := backing.SegmentStart(name.name)
	return sole && isSegment && len(f.v.partitionByDir(name.dir).filesAfter(start, 1)) > 0 && f.v.cold.ServesClients(tid)
}
