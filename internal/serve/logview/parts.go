package logview

import (
	"iter"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/segread"
)

// part is a range of offsets that is read from one object.
type part struct {
	catalog.TailPart
	// knownTimes is false for a segment whose MaxTimestamp is unknown.
	knownTimes bool
	id         string                  // identifies its bytes among all versions of the log
	reader     func() *segread.Segment // nil for a piece
	readWhole  atomic.Bool             // the blocks of this piece have failed their verification
}

// partsFrom yields the parts that may have an offset or later ones, ascending. It creates them on
// demand, so that a new version of a long log costs no more than that of a short one.
func (v *View) partsFrom(offset uint64) iter.Seq[*part] {
	n := len(v.log.Segments) + len(v.tail)
	first := sort.Search(n, func(i int) bool { return v.rangeOf(i).Next > offset })

	return func(yield func(*part) bool) {
		for i := first; i < n; i++ {
			p, known := v.parts.Load(i)
			if !known {
				p, _ = v.parts.LoadOrStore(i, v.newPart(v.rangeOf(i)))
			}
			if !yield(p.(*part)) {
				return
			}
		}
	}
}

// partAt returns the first part that may have an offset or a later one, or nil.
func (v *View) partAt(offset uint64) *part {
	for p := range v.partsFrom(offset) {
		return p
	}
	return nil
}

func (v *View) rangeOf(i int) catalog.TailPart {
	if i >= len(v.log.Segments) {
		return v.tail[i-len(v.log.Segments)]
	}
	s := v.log.Segments[i]
	return catalog.TailPart{From: s.Start, Next: s.End + 1, Size: s.Size, Segment: s}
}

func (v *View) newPart(of catalog.TailPart) *part {
	p, s := &part{TailPart: of, knownTimes: true}, of.Segment
	if s == nil {
		p.id = of.PieceName()
		return p
	}

	_, highest, known := s.Timestamps()
	p.MaxTimestamp, p.knownTimes = highest/1000, known
	p.id = segread.ID(s)
	p.reader = sync.OnceValue(func() *segread.Segment {
		return segread.Log{Reader: v.log, Cache: v.shared.cache, Boundaries: v.boundaries, Switched: v.switched}.Open(s)
	})
	return p
}

func (v *View) switched(s *catalog.Segment, fault error) {
	v.shared.log.Warn("reading another copy of a segment", "partition", v.log.Name, "from", s.Start, "to", s.End, "err", fault)
}
