package backup

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/archive/catalog"
	"github.com/tierfs/tierfs/internal/format/tail"
)

// With a history, a replica's tail begins at its first segment, so DeleteRecords does not change it
// until the period is over. When Kafka removes a segment that has no upload, the segment's pieces
// become a removal, and the backup uploads its other records from the file that the broker is about
// to delete.

// removal is the backup's state of a [tail.Removal].
type removal struct {
	replica // only the name, the topic id, the time of removal, the start and the pieces are stored
	until   time.Time
	cleaned bool
}

func newRemoval(stored tail.Removal) *removal {
	entry := tail.Partition{Name: stored.Name, TopicID: stored.TopicID, Removed: stored.Removed, Pieces: stored.Pieces, Start: stored.Start}
	return &removal{replica: replica{Partition: entry}, until: stored.Until, cleaned: stored.Cleaned}
}

func (r *removal) stored() tail.Removal {
	return tail.Removal{Name: r.Name, TopicID: r.TopicID, Removed: r.Removed, Until: r.until, Cleaned: r.cleaned, Pieces: r.Pieces, Start: r.Start}
}

func (r *removal) isEmpty() bool { return len(r.Pieces) == 0 && r.Start == 0 }

func (s *state) historyBytes() (n int64) {
	for _, r := range s.history {
		for _, p := range r.Pieces {
			n += p.Size
		}
	}
	return n
}

// keepUnreplaced adds those of a replica's obsolete pieces to the history whose records are in no
// upload. If the removal of a segment is no longer known, it assumes that the segment had none.
func (s *state) keepUnreplaced(rep *replica, obsolete []tail.Piece, now time.Time) {
	if len(obsolete) == 0 {
		return
	}
	l := rep.log
	var uploaded, local spans
	for _, one := range l.Removed {
		if one.Uploaded {
			uploaded = append(uploaded, span{one.Base, one.Next})
		} else if one.Open != nil {
			local = append(local, span{one.Base, one.Next})
		}
	}
	uploaded, local = uploaded.joined(), local.joined()
	kept := slices.DeleteFunc(obsolete, func(p tail.Piece) bool {
		offsets := span{p.From, p.Next}
		return !local.covers(offsets) && (p.From >= max(l.First, l.Cleaned) || uploaded.covers(offsets))
	})
	if len(kept) > 0 {
		cleaned := l.Compacted && kept[len(kept)-1].Next > l.First
		s.history = append(s.history, newRemoval(tail.Removal{Name: rep.Name, TopicID: rep.TopicID, Removed: now, Cleaned: cleaned, Pieces: kept}))
	}
}

// skipExpired keeps the tail of a log from beginning at deleted offsets whose history has ended, or
// that the index has not covered before. It must precede follow.
func (r *replica) skipExpired(l *Log) {
	r.expiredBelow = min(r.expiredBelow, l.Start)
	l.Uploaded = max(l.Uploaded, r.expiredBelow, min(r.Uploaded, r.Start, l.Start))
}

// startMarks is the number of times per period at which a moving log start offset is recorded.
const startMarks = 24

// markStarts records when DeleteRecords has moved a log start offset within the tail. It rounds the
// times up, so that a topic that is purged all the time needs few marks.
func (r *round) markStarts() {
	s := r.state
	last := map[replicaKey]*removal{}
	for _, one := range s.history {
		if one.Start > 0 {
			last[one.key()] = one
		}
	}
	for _, rep := range s.sorted() {
		mark := last[rep.key()]
		if rep.log == nil || rep.Start <= rep.Uploaded || mark != nil && mark.Start == rep.Start {
			continue
		}
		step := r.period(rep.Name) / startMarks
		at := r.now.Truncate(step).Add(step)
		if mark == nil || !mark.Removed.Equal(at) {
			mark = newRemoval(tail.Removal{Name: rep.Name, TopicID: rep.TopicID, Removed: at})
			s.history = append(s.history, mark)
		}
		mark.Start = rep.Start
	}
}

// expireHistory applies the current periods to the removals, and forgets those that have ended. The
// next round drops the pieces below an expired mark, so such a mark stays until then.
func (r *round) expireHistory() {
	r.state.history = slices.DeleteFunc(r.state.history, func(one *removal) bool {
		r.setUntil(one)
		ended := !one.until.After(one.Removed) || !one.until.After(r.now)
		rep := r.state.replicas[one.key()]
		switch {
		case rep == nil || one.isEmpty():
		case one.Start > 0:
			if ended {
				rep.expiredBelow = max(rep.expiredBelow, one.Start)
			}
			return one.Start <= rep.Uploaded || one.Start > rep.Start
		case ended:
			rep.abandoned = append(rep.abandoned, spansOf(one.Pieces)...).joined()
		}
		return ended || one.isEmpty()
	})
}

// period returns the length of a partition's history.
func (r *round) period(name string) time.Duration {
	if r.opt.History == nil || r.state.id.Clone {
		return 0
	}
	return r.opt.History(catalog.TopicOf(name))
}

// setUntil sets the end of a removal. The pieces of a compacted log continue a version of it that
// may stay for two periods.
func (r *round) setUntil(one *removal) {
	period := r.period(one.Name)
	if one.cleaned {
		period *= 2
	}
	one.until = one.Removed.Add(period)
}

// maxMoved bounds the removed pieces that one round keeps in memory, in bytes.
const maxMoved = 64 << 20

// moveHistory copies the removed pieces in sparse packs to a new pack. They would otherwise keep the
// records of all other topics in those packs. After an error a piece stays where it is.
func (r *round) moveHistory(ctx context.Context, p *packer, sparse map[tail.PackID]bool) {
	s := r.state
	var moved int64
	for _, one := range s.history {
		for _, piece := range one.Pieces {
			if !sparse[piece.Pack] || moved >= min(maxMoved, r.mergeBudget) || ctx.Err() != nil {
				continue
			}
			moved += piece.Size
			data, err := s.at.ReadPiece(ctx, r.opt.Store, s.stored, piece)
			if err == nil {
				p.pack.Write(data)
				p.keep(stretch{rep: &one.replica, pieces: []tail.Piece{p.pack.EndPiece(piece, bytes.NewReader(data), 0)}})
			}
		}
	}
}

// rescue is a range of a removed segment that is in no store.
type rescue struct {
	rep     *replica
	segment RemovedSegment
	span
}

// planRescues returns what has to be uploaded from removed segments. Every replica does that for its
// own, because there is no time to wait for the others.
func (r *round) planRescues() (rescues []rescue) {
	s := r.state
	kept := map[replicaKey]spans{}
	for _, one := range s.history {
		kept[one.key()] = append(kept[one.key()], spansOf(one.Pieces)...)
	}
	for _, rep := range s.sorted() {
		if rep.log == nil || len(rep.log.Removed) == 0 {
			rep.abandoned = nil
			continue
		}
		stored := slices.Concat(kept[rep.key()], spansOf(rep.Pieces), rep.abandoned, spans{{0, rep.expiredBelow}}, s.peers.coverage(rep), s.peers.cleaned(rep)).joined()
		for _, one := range rep.log.Removed {
			if one.Uploaded || one.Open == nil {
				continue
			}
			for _, gap := range stored.gaps(span{one.Base, one.Next}) {
				rescues = append(rescues, rescue{rep, one, gap})
			}
		}
	}
	return rescues
}

// rescue adds the batches of removed segments to a pack, until it is full.
func (r *round) rescue(ctx context.Context, p *packer, rescues []rescue) error {
	for _, one := range rescues {
		if p.full() {
			break
		}
		l := &Log{Name: one.rep.Name, History: one.rep.log.History, Segments: []Segment{one.segment.Segment, {Base: one.segment.Next}}}
		removed := newRemoval(tail.Removal{Name: l.Name, TopicID: l.TopicID, Removed: r.now, Cleaned: one.segment.Cleaned})
		removed.log = l
		s, err := p.read(ctx, &removed.replica, one.span)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		// A follower that starts its log again removes segments that end early, and may be uncommitted.
		case err == nil && s.last.offsets.next != one.next && !p.full():
			s.pieces = nil
		case errors.Is(err, fs.ErrNotExist):
			r.opt.Log.Warn("Kafka has deleted records before the backup had them, so the history has a gap", "partition", l.Name, "from", one.from, "to", one.next-1)
		case err != nil:
			r.fail(l.Name, err)
		}
		if len(s.pieces) > 0 {
			s.pieces[len(s.pieces)-1].Next = s.last.offsets.next
			p.keep(s)
			r.setUntil(removed)
			r.state.history = append(r.state.history, removed)
		} else if (err == nil || errors.Is(err, fs.ErrNotExist)) && !p.full() {
			one.rep.abandoned = append(one.rep.abandoned, one.span).joined()
		}
	}
	return nil
}
