package tier

import (
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/sys"
)

// A Tally counts the remote segments of a partition. It changes with each of them, so that nobody has to look at all of them for a
// total.
type Tally struct {
	Segments int64
	Bytes    int64 // as the broker sees them
	Odd      int64 // segments of which [Segment.Odd] says something
	Shared   int64 // segments whose objects other volumes may use, too
	// SharedBytes are those of the segments in Shared.
	SharedBytes int64
	Local       int64 // bytes of the local disk that their records take
}

// Survey returns the tally of the remote segments, and lists all others in ascending order.
func (p *Partition) Survey() (Tally, []Segment) {
	v := p.v
	v.mu.RLock()
	t := p.tally
	first := p.prefixes[remotePrefix]
	if p.hasEmpty { // they are in the prefix, and not in the tally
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

// loadBlockSize notes how much of the disk a small file takes.
func (v *Volume) loadBlockSize() error {
	var st unix.Statfs_t
	if err := sys.Retry(func() error { return unix.Fstatfs(v.root, &st) }); err != nil {
		return sys.PathError("statfs", "", err)
	}
	v.blockSize = st.Bsize
	return nil
}
