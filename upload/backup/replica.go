package backup

import (
	"math"
	"slices"
	"sort"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/catalog"
)

// replicaKey identifies a partition within a cluster.
type replicaKey struct{ name, topicID string }

// replica is the backup's state of one partition.
type replica struct {
	// Partition is the entry in the next index, but [state.entry] may lower its Uploaded. Its slices are
	// replaced, never modified, because the stored index shares them.
	tail.Partition
	log *Log // this round's snapshot; nil if the directory is gone or cannot be read

	last         cursor // the last batch of the last piece
	verified     uint64 // the high watermark at which that batch was last compared with the log
	refill       bool   // pieces were dropped, on which the other replicas may rely
	emptyRange   span   // missing offsets for which the log has no batch
	loadedEnd    uint64 // the end of the pieces that an earlier process has stored
	storedBelow  uint64 // the store has had all offsets below, in the uploads of any replica
	expiredBelow uint64 // the history of the offsets below has ended
	// durable is set if neither a crash nor a truncation can have taken that batch from the log.
	durable bool
	// damagedBelow is the offset below which the log may have other batches than the pieces.
	damagedBelow uint64
	// needsNoRescue has the offsets of removed segments that are unusable, or have been in a history.
	needsNoRescue spans
	// removedRounds counts the rounds that have ended with an index in which the replica is removed.
	removedRounds int

	// See replaced.go for these fields.
	replacedAt      []time.Time // for the first pieces of Replaced; the next round adds the others
	storedElsewhere time.Time   // since when the peers have had the records of a removed replica
}

// cursor is the position of a batch. The zero value is unknown.
type cursor struct {
	segment  uint64 // base offset
	position int64
	offsets  span
}

func (r *replica) key() replicaKey { return replicaKey{r.Name, r.TopicID} }

func (l *Log) key() replicaKey { return replicaKey{l.Name, l.TopicID} }

func (l *Log) topic() string { return catalog.TopicOf(l.Name) }

// follow adopts a snapshot of the log. It drops the pieces that are no longer on the log's lineage,
// and those that are deleted or in verified uploads. It returns the latter.
func (r *replica) follow(l *Log) (obsolete []tail.Piece) {
	at := r.Epochs.DivergesAt(l.Epochs)
	if n := len(l.Segments); l.Unlisted && r.Removed.IsZero() && n > 0 && r.Uploaded <= min(at, l.Segments[n-1].Base) {
		l.Uploaded = max(l.Uploaded, r.Uploaded) // the manifest from before the restart is still there
	}
	r.log = l
	r.Removed = time.Time{}
	r.removedRounds = 0
	r.storedElsewhere = time.Time{}
	r.dropTruncated(l, at)
	r.Start, r.Uploaded = l.Start, l.Uploaded
	if l.Watermark > 0 {
		r.Watermark = l.Watermark
	}
	r.Final = l.Final
	beyond := func(p tail.Piece) bool { return p.Next > at }
	switch {
	case len(l.Epochs) == 0 && len(r.Pieces) > 0:
		// The log was truncated completely. Its next epoch will show whether the pieces are valid.
	case !slices.ContainsFunc(r.Pieces, beyond):
		r.Epochs = l.Epochs
	case r.mayFetchAgain(l, at):
		// The replica has lost committed records, for example in a power cut, and will fetch them
		// again. Until then the pieces may be their only copy.
	default:
		r.Epochs = l.Epochs
		r.refill = true
		r.drop(beyond)
	}
	uploaded := l.uploaded()
	return r.replace(func(p tail.Piece) bool { return uploaded.covers(span{p.From, p.Next}) && !r.isOnlyCopy(p) })
}

// drop removes the current and the replaced pieces for which invalid is true.
func (r *replica) drop(invalid func(tail.Piece) bool) {
	r.dropCurrent(invalid)
	r.dropReplaced(invalid)
}

func (r *replica) dropCurrent(obsolete func(tail.Piece) bool) {
	if !slices.ContainsFunc(r.Pieces, obsolete) {
		return
	}
	if obsolete(r.Pieces[len(r.Pieces)-1]) {
		r.last = cursor{}
		r.LastCRC = 0
	}
	r.Pieces = slices.DeleteFunc(slices.Clone(r.Pieces), obsolete)
}

// add puts stored pieces in the place of those that they overlap.
func (r *replica) add(s stretch) {
	all := span{s.pieces[0].From, s.pieces[len(s.pieces)-1].Next}
	last, lastCRC := r.last, r.LastCRC
	r.replace(func(p tail.Piece) bool { return p.From < all.next && all.from < p.Next })
	i := sort.Search(len(r.Pieces), func(i int) bool { return r.Pieces[i].From >= all.next })
	if s.copied {
		r.last, r.LastCRC = last, lastCRC
	} else if i == len(r.Pieces) {
		end := s.ends[len(s.ends)-1]
		r.last = end.cursor
		r.LastCRC = end.crc
		r.durable = true
	}
	r.Pieces = slices.Concat(r.Pieces[:i], s.pieces, r.Pieces[i:])
}

// gaps returns the committed offsets that are neither elsewhere nor in the pieces. first is the lowest
// such offset, and may be an uncommitted one.
func (r *replica) gaps(elsewhere spans, pieces []tail.Piece) (gaps spans, first uint64) {
	stored := slices.Concat(elsewhere, spansOf(pieces)).joined()
	gaps = slices.DeleteFunc(stored.gaps(span{0, r.log.Watermark}), func(s span) bool { return s == r.emptyRange })
	if len(gaps) > 0 {
		return gaps, gaps[0].from
	}
	return gaps, stored.firstMissing(r.log.Watermark)
}

// uploaded returns the offsets that are deleted or in the volume's uploaded segments.
func (l *Log) uploaded() spans {
	out := spans{{0, l.Uploaded}}
	for i, s := range l.Segments {
		if s.Uploaded {
			out = append(out, span{s.Base, min(l.segmentEnd(i), max(l.Watermark, s.Base))})
		}
	}
	return out.joined()
}

// segmentEnd returns the base offset of the segment after segment i.
func (l *Log) segmentEnd(i int) uint64 {
	if i+1 == len(l.Segments) {
		return math.MaxUint64
	}
	return l.Segments[i+1].Base
}

// segmentOf returns the index of the segment with an offset, or -1 if it is before all segments.
func (l *Log) segmentOf(offset uint64) int {
	return sort.Search(len(l.Segments), func(i int) bool { return l.Segments[i].Base > offset }) - 1
}
