package backup

import (
	"context"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/catalog"
)

// With a history, a replica's tail begins at its first segment, so DeleteRecords does not change it
// until the period is over. When Kafka removes a segment that has no upload, the segment's pieces
// become a removal, and rescue.go uploads its other records.

// removal is the backup's state of a [tail.Removal].
type removal struct {
	replica // only the name, the topic id, the times, the start, the epochs and the pieces are stored
	until   time.Time
	cleaned bool
	// suspect is set if an unclean election may have truncated the records. The removed segment is then
	// rescued all the same, and its leader epochs tell a reader which records are right.
	suspect bool
	// overwritten is set if the log certainly has other records at these offsets.
	overwritten bool
}

func newRemoval(stored tail.Removal) *removal {
	entry := tail.Partition{Name: stored.Name, TopicID: stored.TopicID, Removed: stored.Removed, Pieces: stored.Pieces, Replaced: stored.Replaced, Start: stored.Start}
	entry.Epochs = stored.LostEpochs
	entry.InLog = stored.InLog
	return &removal{replica: replica{Partition: entry}, until: stored.Until, cleaned: stored.Cleaned}
}

func (r *removal) stored() tail.Removal {
	return tail.Removal{
		Name: r.Name, TopicID: r.TopicID, Removed: r.Removed, InLog: r.InLog, Until: r.until, Cleaned: r.cleaned,
		Pieces: r.Pieces, Replaced: r.Replaced, Start: r.Start, LostEpochs: r.Epochs,
	}
}

func (r *removal) isEmpty() bool { return len(r.Pieces) == 0 && r.Start == 0 }

func (s *state) historyBytes() (n int64) {
	for _, r := range s.history {
		for _, p := range r.Pieces {
			n += p.Size
		}
	}
	for _, r := range s.replicas {
		for _, p := range r.Pieces {
			if p.Next <= r.Start {
				n += p.Size
			}
		}
	}
	return n
}

// keepUnreplaced adds those of a replica's obsolete pieces to the history whose records are in no
// upload. If the removal of a segment is no longer known, it assumes that the segment had none.
// before is the replica's entry of the previous round.
func (s *state) keepUnreplaced(rep *replica, obsolete []tail.Piece, before tail.Partition, now time.Time) {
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
		if p.Next <= min(before.Uploaded, l.First) { // it has outlived the upload of a damaged segment
			return false
		}
		offsets := span{p.From, p.Next}
		isSkipped := func(u Range) bool { return u.From < p.Next && p.From < u.Next && p.From >= l.Cleaned }
		if slices.ContainsFunc(l.Skipped, isSkipped) { // an accident may have removed the records
			return false
		}
		// In the middle of a pass, the cleaner's checkpoint does not show what it has replaced.
		mayBeRemoved := p.From < max(l.First, l.Cleaned) || (l.Compacted && p.Next <= rep.loadedEnd)
		return !local.covers(offsets) && (!mayBeRemoved || uploaded.covers(offsets))
	})
	if len(kept) == 0 {
		return
	}
	cleaned := l.Compacted && kept[len(kept)-1].Next > l.First
	removed := newRemoval(tail.Removal{Name: rep.Name, TopicID: rep.TopicID, Removed: now, Cleaned: cleaned, Pieces: kept})
	// Kafka has trimmed the epochs that would show where the new one began.
	removed.suspect = len(before.Epochs) > 0 && len(l.Epochs) > 0 && l.Epochs[0].Epoch > before.Epochs.Last().Epoch
	s.history = append(s.history, removed)
}

// keepOverwritten adds those pieces to the history whose offsets the broker uses again after an unclean
// election, a manual removal or another loss on the disk. It must precede follow, which would drop them as truncated.
func (s *state) keepOverwritten(rep *replica, l *Log, now time.Time) {
	if !rep.isOverwritten(l) {
		return
	}

	at := rep.Epochs.DivergesAt(l.Epochs)
	kept := slices.DeleteFunc(slices.Clone(rep.Pieces), func(p tail.Piece) bool { return p.Next <= at })
	removed := newRemoval(tail.Removal{Name: rep.Name, TopicID: rep.TopicID, Removed: now, Pieces: kept})
	removed.suspect = true
	removed.overwritten = true
	if !l.RemovedManually {
		removed.Epochs = rep.Epochs
	}
	s.history = append(s.history, removed)
}

// keepDeletedPieces adds those pieces of a replica that has moved to the history which begin below
// the log start offset of another replica. That one may never have had them.
func (r *round) keepDeletedPieces(rep *replica) {
	var start uint64
	for _, p := range r.state.peers.having[rep.key()] {
		start = max(start, p.replicas[rep.key()].start)
	}
	kept := slices.DeleteFunc(slices.Clone(rep.Pieces), func(p tail.Piece) bool { return p.From >= start })
	if len(kept) > 0 {
		removed := newRemoval(tail.Removal{Name: rep.Name, TopicID: rep.TopicID, Removed: rep.Removed, Pieces: kept})
		r.setUntil(removed)
		r.state.history = append(r.state.history, removed)
	}
}

// skipExpired keeps the tail of a log from beginning at deleted offsets whose history has ended, or
// that had none. It must precede follow.
func (r *replica) skipExpired(l *Log) {
	r.expiredBelow = min(r.expiredBelow, l.Start)
	if !l.KeepsHistory {
		r.expiredBelow = l.Start
	}
	l.Uploaded = max(l.Uploaded, r.expiredBelow)
}

// expireBelow ends the history of the deleted offsets below start, also in a removed replica.
func (r *replica) expireBelow(start uint64) {
	r.expiredBelow = max(r.expiredBelow, start)
	r.Uploaded = max(r.Uploaded, start)
	if r.log != nil {
		r.log.Uploaded = r.Uploaded
	}
	r.drop(func(p tail.Piece) bool { return p.Next <= start })
}

// startMarks is the number of times per period at which a moving log start offset is recorded.
const startMarks = 24

// markTime returns the time of a new mark. It rounds up, so that a topic that is purged all the time
// needs few marks.
func (r *round) markTime(name string) time.Time {
	step := r.period(name) / startMarks
	return r.latest.Truncate(step).Add(step)
}

// markStarts records when DeleteRecords has moved a log start offset within the tail.
func (r *round) markStarts() {
	s := r.state
	last := map[replicaKey]*removal{}
	for _, one := range s.history {
		if one.Start == 0 {
			continue
		}
		last[one.key()] = one
		if at := r.markTime(one.Name); one.Removed.After(at) { // it was rounded for a longer period
			one.Removed = at
		}
	}
	for _, rep := range s.sorted() {
		mark := last[rep.key()]
		if rep.log == nil || rep.Start <= rep.Uploaded || (mark != nil && mark.Start == rep.Start) {
			continue
		}
		if at := r.markTime(rep.Name); mark == nil || !mark.Removed.Equal(at) {
			mark = newRemoval(tail.Removal{Name: rep.Name, TopicID: rep.TopicID, Removed: at})
			s.history = append(s.history, mark)
		}
		mark.Start = rep.Start
	}
}

// expireHistory applies the current periods to the removals, and forgets those that have ended.
func (r *round) expireHistory() {
	r.state.history = slices.DeleteFunc(r.state.history, func(one *removal) bool {
		r.setUntil(one)
		ended := !one.until.After(one.Removed) || !one.until.After(r.earliest)
		rep := r.state.replicas[one.key()]
		if rep == nil || one.Start == 0 {
			return ended || one.isEmpty()
		}
		if ended && one.Start <= rep.Start {
			rep.expireBelow(one.Start)
		}
		return one.Start <= rep.Uploaded || one.Start > rep.Start
	})
}

// period returns the length of a partition's history.
func (r *round) period(name string) time.Duration { return r.topicPeriod(catalog.TopicOf(name)) }

func (r *round) topicPeriod(topic string) time.Duration {
	if r.opt.History == nil || r.state.id.Clone {
		return 0
	}
	return r.opt.History(topic)
}

// setUntil sets the end of a removal. The pieces of a compacted log continue a version of it that
// may have begun earlier.
func (r *round) setUntil(one *removal) {
	period := r.period(one.Name)
	if one.cleaned {
		period += min(period, bucket.VersionInterval)
	}

	// Settings that have lost backup.enabled may have lost a longer history too.
	until := one.Removed.Add(period)
	if r.opt.Grace == nil || until.After(one.until) {
		one.until = until
	}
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
			_ = p.copyPiece(ctx, &one.replica, piece) // the piece stays
		}
	}
}
