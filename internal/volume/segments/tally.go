package segments

import (
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/base/sys"
)

// A Tally has the totals of a partition's remote segments. It is updated with every change of a
// segment, so that reading a total does not require a pass over all segments.
type Tally struct {
	Segments int64
	Bytes    int64 // total size as the broker sees it
	Odd      int64 // segments for which [Segment.Odd] returns a reason
	Shared   int64 // segments whose objects other volumes may use, too
	// SharedBytes is the total size of the segments that Shared counts.
	SharedBytes int64
	Local       int64 // bytes of local disk space that the markers use
	// Stored and SharedStored are the sizes of the objects for Bytes and SharedBytes. They differ
	// from those if objects are compressed or encrypted.
	Stored, SharedStored int64
	// Encrypted and EncryptedBytes are the parts of Segments and Bytes whose objects are encrypted.
	Encrypted, EncryptedBytes int64
}

// Survey returns the tally of the remote segments, and all other segments in ascending order.
func (p *Partition) Survey() (Tally, []Segment) {
	v := p.v
	v.mu.RLock()
	t := p.tally
	first := p.prefixes[remotePrefix]
	if p.hasEmpty { // empty segments are in the prefix, but not in the tally
		first = 0
	}
	var others []entryWithNext
	for i := first; i < len(p.segments); i++ {
		if p.segments[i].tallied.size > 0 {
			continue
		}
		n := entryWithNext{segmentEntry: p.segments[i], active: i == len(p.segments)-1}
		if !n.active {
			n.next = p.segments[i+1].start
		}
		others = append(others, n)
	}
	v.mu.RUnlock()
	t.Local = t.Segments * v.blockSize
	out := make([]Segment, len(others))
	for i, n := range others {
		out[i] = n.snapshot()
	}
	return t, out
}

// loadBlockSize reads the backing file system's block size, which is the disk space that a marker
// uses.
func (v *Volume) loadBlockSize() error {
	var st unix.Statfs_t
	if err := sys.Retry(func() error { return unix.Fstatfs(v.root, &st) }); err != nil {
		return sys.PathError("statfs", "", err)
	}
	v.blockSize = st.Bsize
	return nil
}
