package backup

import (
	"context"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/alert"
)

// A piece was verified, and the local segment may have been damaged since. The piece therefore stays
// until a verified upload has its records, or its history has ended.

// isOnlyCopy reports whether a piece has records that no verified upload of the volume has. Only its
// last offset tells, because a piece may begin before its first batch.
func (r *replica) isOnlyCopy(p tail.Piece) bool {
	hasLast := func(u Range) bool { return u.From < p.Next && p.Next <= u.Next }
	return p.Next > r.expiredBelow && (slices.ContainsFunc(r.log.Unverified, hasLast) || r.log.skips(p))
}

// skips reports whether a compacted log lacks all offsets of a piece, although its cleaner has not
// reached them. Cleaned is exact only with a history.
func (l *Log) skips(p tail.Piece) bool {
	encloses := func(u Range) bool { return u.From <= p.From && p.Next <= u.Next }
	return l.KeepsHistory && p.From >= l.Cleaned && slices.ContainsFunc(l.Skipped, encloses)
}

// hasDamagedSegment reports whether the volume's manifest lists a segment that has lost records.
func (r *replica) hasDamagedSegment() bool {
	emptied := func(u Range) bool { return u.Emptied && u.Next > r.Start }
	return slices.ContainsFunc(r.log.Unverified, emptied) || (len(r.Pieces) > 0 && r.Pieces[0].Next <= r.Uploaded)
}

// reportDamage tells the operator about the logs with such segments.
func (r *round) reportDamage() {
	const condition = "damaged before the upload"
	var names []string
	for _, rep := range r.state.replicas {
		if rep.log != nil && rep.hasDamagedSegment() {
			names = append(names, rep.Name)
		}
	}
	slices.Sort(names)

	if len(names) == 0 {
		alert.Clear(r.opt.Log, condition)
	} else if !slices.Equal(names, r.damaged) {
		r.opt.Log.Error("segments have lost records on the disk and have no good upload; the backup keeps what it had stored of them, "+
			"see docs/repair.md#damage-before-the-upload", "partitions", fmt.Sprint(names[:min(len(names), 10)]), "count", len(names), alert.Ongoing(condition))
	}
	r.damaged = names
}

// isOverwritten reports whether the log has other leader epochs at offsets of the replica's pieces, so
// that [replica.follow] drops them. Its last epoch need not be a new one: after a crash, log recovery
// removes the epochs beyond the end of the log, and the broker then begins its last one again.
func (r *replica) isOverwritten(l *Log) bool {
	n := len(r.Pieces)
	at := r.Epochs.DivergesAt(l.Epochs)
	return n > 0 && len(l.Epochs) > 0 && r.Pieces[n-1].Next > at && !r.mayFetchAgain(l, at)
}

// mayFetchAgain reports whether the log is only behind the pieces, whose epochs differ from an offset on.
func (r *replica) mayFetchAgain(l *Log, from uint64) bool {
	return l.Epochs.At(from) < r.Epochs.At(from) && l.Watermark <= from
}

// reportLostRecords tells the operator about a loss on the disk. The leader epochs then look like those
// after an unclean election, but a topic with one replica has no election that could discard records.
func (r *round) reportLostRecords(ctx context.Context, logs []Log) error {
	var overwritten []*Log
	for i, l := range logs {
		rep := r.state.replicas[l.key()]
		if rep != nil && l.Err == nil && !l.RemovedManually && rep.isOverwritten(&l) {
			overwritten = append(overwritten, &logs[i])
		}
	}
	if len(overwritten) == 0 {
		return nil
	}

	var saved *clusterstate.State
	id := r.state.id
	volumes, err := bucket.PagerBelow(r.opt.Store, id.Prefix).Directories(ctx)
	if err == nil {
		saved, err = clusterstate.Load(ctx, r.opt.Store, id.Prefix, volumes, id.Cluster)
	}
	if objstore.IsOutage(err) {
		return fmt.Errorf("read the cluster state: %w", err)
	}
	if saved == nil { // no recovery point could return to the records either
		return ctx.Err()
	}

	for _, l := range overwritten {
		if topic := saved.Topic(l.TopicID); topic != nil && topic.Replicas == 1 {
			r.opt.Log.Error("the only replica has lost committed records, and the broker uses their offsets again; "+
				"within backup.history, --at with a time before the loss reads them", "partition", l.Name, alert.Event())
		}
	}
	return nil
}
