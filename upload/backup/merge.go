package backup

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
)

// A partition keeps up to maxPieces small pieces. When it has more, the newest pieces of the lowest
// level are merged into one piece of the next level. With k pieces, this binomial scheme writes each
// byte at most w times during the first (k+w choose w) uploads. For k = 39 and w = 3 these are
// 11,480, more than the minutes of a week, after which Kafka rolls a segment by default.
const (
	maxPieces = 39
	// largePiece is the size in bytes from which a piece is worth a GET of its own.
	largePiece = 4 << 20
	// A pack is sparse if the index uses less than one in sparseRatio of its bytes. Its pieces are
	// then written again, so that a few small pieces do not keep a large pack.
	sparseRatio = 8
	// minMergeBudget is the lowest limit for the merges of a round, in bytes.
	minMergeBudget = 1 << 20
)

// rewrite is a span of a replica that is read from the local disk again, and replaces its pieces.
type rewrite struct {
	rep *replica
	span
	size  int64 // of those pieces
	level uint8
}

// mergePieces uploads one pack with merged pieces and with the pieces of sparse packs. It gives up
// when the next round is due, and then tries less in that round. New records come first, so a
// backlog postpones it.
func (r *round) mergePieces(ctx context.Context) error {
	if !r.merge || r.backlog {
		return nil
	}
	ctx = diskpacer.As(ctx, diskpacer.Merge)
	limited := ctx
	if !r.due.IsZero() {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, max(time.Until(r.due), r.opt.Interval/4))
		defer cancel()
	}
	p := r.newPacker(math.MaxInt64, math.MaxInt64)
	defer p.close()
	p.due = time.Now().Add(max(time.Until(r.due), r.opt.Interval/4) / 2) // leaves time for the PUT
	replicas := r.state.sorted()
	sparse := r.state.sparsePacks(replicas)
	for _, w := range r.rewrites(replicas, sparse) {
		if p.size() >= r.mergeBudget || p.full() || limited.Err() != nil {
			break
		}
		p.rewrite(limited, w)
	}
	r.moveHistory(limited, p, sparse)
	if len(p.stretches) == 0 {
		return nil
	}
	err := r.confirmOwner(limited)
	if err == nil {
		_, err = p.store(limited)
	}
	switch {
	case err != nil && !r.due.IsZero() && (limited.Err() != nil || errors.Is(err, context.DeadlineExceeded)):
		r.mergeBudget = max(min(r.mergeBudget, p.size())/2, minMergeBudget)
		return ctx.Err()
	case err == nil:
		r.mergeBudget = min(r.mergeBudget+r.mergeBudget/4, r.opt.MinRound)
	}
	return err
}

// rewrite adds a span of the local log to the packer, and reports whether it replaces the old pieces. After an
// error those stay, and they are as valid as before. A shorter result comes from a damaged segment.
func (p *packer) rewrite(ctx context.Context, w rewrite) bool {
	s, err := p.read(ctx, w.rep, w.span)
	if err != nil || s.size() < w.size || s.pieces[len(s.pieces)-1].Next != w.next {
		return false
	}
	for i := range s.pieces {
		s.pieces[i].Level = w.level
	}
	s.atomic = true
	p.keep(s)
	return true
}

// rewrites returns the merges that are due and then the pieces of sparse packs, the smallest first.
func (r *round) rewrites(replicas []*replica, sparse map[tail.PackID]bool) []rewrite {
	var merges, moves []rewrite
	for _, rep := range replicas {
		if rep.log == nil {
			continue
		}
		m, ok := rep.merge(r.mergeBudget)
		if ok {
			merges = append(merges, m)
		}
		for _, p := range rep.Pieces {
			if sparse[p.Pack] && rep.isLocal(p) && (!ok || p.Next <= m.from) {
				moves = append(moves, rewrite{rep, span{p.From, p.Next}, p.Size, p.Level})
			}
		}
	}
	bySize := func(a, b rewrite) int { return cmp.Compare(a.size, b.size) }
	slices.SortStableFunc(merges, bySize)
	slices.SortStableFunc(moves, bySize)
	return append(merges, moves...)
}

// sparsePacks returns the packs of which the index uses little.
func (s *state) sparsePacks(replicas []*replica) map[tail.PackID]bool {
	used := map[tail.PackID]int64{}
	for _, rep := range replicas {
		for _, p := range rep.Pieces {
			used[p.Pack] += p.Size
		}
	}
	for _, removed := range s.history {
		for _, p := range removed.Pieces {
			used[p.Pack] += p.Size
		}
	}
	sparse := map[tail.PackID]bool{}
	for id, n := range used {
		if n < s.packs[id].Size/sparseRatio {
			sparse[id] = true
		}
	}
	return sparse
}

// isLocal reports whether a piece can be read from the local log again.
func (r *replica) isLocal(p tail.Piece) bool {
	l := r.log
	first := max(l.segmentOf(p.From), 0)
	last := l.segmentOf(p.Next - 1)
	return p.From >= max(l.Cleaned, r.damagedBelow) && p.Next <= l.Watermark && last >= 0 &&
		!slices.ContainsFunc(l.Segments[first:last+1], func(s Segment) bool { return s.Uploaded })
}

// merge returns the merge that is due, with about budget bytes at most.
func (r *replica) merge(budget int64) (rewrite, bool) {
	small := r.smallPieces()
	n := len(small)
	if n <= maxPieces {
		return rewrite{}, false
	}
	// The merge takes whole levels, from the lowest on, until few enough pieces remain.
	i := n - 1
	for size := small[i].Size; i > 0 && (i >= maxPieces || small[i-1].Level <= small[i].Level); i-- {
		size += small[i-1].Size
		if size > budget && i < n-1 {
			break
		}
	}
	w := rewrite{rep: r, span: span{small[i].From, small[n-1].Next}}
	for _, p := range small[i:] {
		w.size += p.Size
		w.level = max(w.level, min(p.Level, math.MaxUint8-1)+1)
	}
	return w, true
}

// smallPieces returns the newest pieces that may be merged. They are small, in one segment, and have
// few records of other replicas between them.
func (r *replica) smallPieces() []tail.Piece {
	n := len(r.Pieces)
	if n <= maxPieces || !r.isLocal(r.Pieces[n-1]) {
		return nil
	}
	base := max(r.log.Segments[r.log.segmentOf(r.Pieces[n-1].Next-1)].Base, r.damagedBelow)
	i := n
	for ; i > 0; i-- {
		p := r.Pieces[i-1]
		between := 0.0 // bytes, estimated
		if i < n {
			between = float64(r.Pieces[i].From-p.Next) * float64(p.Size) / float64(p.Next-p.From)
		}
		if p.Size >= largePiece || p.From < base || between >= largePiece {
			break
		}
	}
	return r.Pieces[i:]
}
