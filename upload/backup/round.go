package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/alert"
)

// handoverRounds is the number of rounds for which pieces stay after their index has said that they
// will go. Another replica sees that within one round, and uploads the records within three more.
const handoverRounds = 5

// round is one round of a backup.
type round struct {
	*Backup
	merge bool      // merge pieces
	last  bool      // the volume is unmounted
	due   time.Time // when the next round begins, by the real clock; zero if that is unknown

	now time.Time // for times that stay in memory
	// These are the readings of [Options.Clock] at now, for times that are stored.
	date, latest, earliest time.Time
	// old is the time before which a record is overdue if it is in no store. The first replica has had
	// a round for it since. A replica that steps in then uploads it within three intervals of its
	// commit.
	old time.Time

	owner    bool    // CheckOwner has succeeded
	problems []error // of single partitions
	stored   bool    // the store has all of this round's packs, and its index
	backlog  bool    // the round has reached its size limit
	deleted  bool    // see Status.Deleted

	keptUntil time.Time // see Status.KeptUntil

	goneBefore map[replicaKey]bool // Backup.gone of the previous round
}

func (r *round) run(ctx context.Context) error {
	id, err := r.opt.Volume.Identity()
	if err != nil {
		return err
	}
	notReady := r.opt.Volume.Prepare(ctx)
	r.readClocks() // first, so that the index never lists a replica that was removed before its time
	logs, err := r.opt.Volume.Logs()
	if err != nil {
		return err
	}
	r.old = r.now.Add(-r.opt.Interval * 3 / 2)
	if !r.opt.Disabled {
		r.progress.track(logs, r.now)
	}
	if notReady != nil {
		r.state = nil // a copy of this disk may own the volume meanwhile, and replace its index and packs
		return fmt.Errorf("%w: %w", ErrWaiting, notReady)
	}
	if r.state == nil || r.state.id != id {
		r.state, err = r.load(ctx, id)
		if err != nil {
			return err
		}
	}
	if err := r.reportLostRecords(ctx, logs); err != nil {
		return err
	}
	added := r.state.follow(logs, r.latest)
	r.markStarts()
	r.expireHistory()
	r.state.expireReplaced(r.now)
	r.dropReplacedInExpiredPacks()
	if r.opt.Disabled {
		return r.runDisabled(ctx)
	}
	if !r.flagged { // a full disk must not stop the backup; the next round tries again
		r.flagged = r.opt.Volume.SetHasTails(true) == nil
	}
	r.goneBefore, r.gone = r.gone, map[replicaKey]bool{}
	r.checkLogs(ctx, logs)
	r.reportDamage()
	r.refreshPeers(ctx, added)
	r.expireRemoved()
	listing := r.listPacks(ctx)
	if err := r.upload(ctx); err != nil {
		if errors.Is(err, objstore.ErrFull) {
			return errors.Join(err, r.freeSpace(ctx))
		}
		return err
	}
	if r.last {
		return r.problem()
	}
	return cmp.Or(r.problem(), listing, r.deleteUnused(ctx), r.evacuate(ctx), r.mergePieces(ctx))
}

func (r *round) readClocks() {
	r.now = r.opt.Now()
	r.date, r.latest, r.earliest = r.now, r.now, r.now
	if c := r.opt.Clock; c != nil {
		r.date, r.latest, r.earliest = c.Now(), c.Latest(), c.Earliest()
	}
}

// fail notes an error that concerns one partition, unless the broker has just removed it. The next
// round no longer has such a log, or else the directory was lost in another way.
func (r *round) fail(l *Log, err error) {
	if r.isGone(l) {
		key := l.key()
		r.gone[key] = true
		if !r.goneBefore[key] {
			return
		}
	}
	r.problems = append(r.problems, fmt.Errorf("%s: %w", l.Name, err))
}

// isGone reports whether a log's directory is missing now, or belongs to another topic.
func (r *round) isGone(l *Log) bool {
	now, err := r.opt.Volume.Lineage(l.Name)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	return now.TopicID != l.TopicID
}

// problem summarizes the errors of single partitions.
func (r *round) problem() error {
	switch n := len(r.problems); n {
	case 0:
		return nil
	case 1:
		return r.problems[0]
	default:
		return fmt.Errorf("%w (and %d more errors)", r.problems[0], n-1)
	}
}

var errNoSegment = errors.New("the broker has committed records, but the directory has no segment; see docs/repair.md#removed-files")

var errNoTopicID = errors.New("partition.metadata has no topic id, which the backup needs; Kafka writes it from version 2.8 on")

// checkLogs reports the logs that cannot be backed up, and compares the others with their pieces.
func (r *round) checkLogs(ctx context.Context, logs []Log) {
	for i := range logs {
		switch l := &logs[i]; {
		case l.Off:
		case l.Err != nil:
			r.fail(l, l.Err)
		case l.TopicID == "":
			if l.Watermark > l.Uploaded {
				r.fail(l, errNoTopicID)
			}
		default:
			r.compare(ctx, r.state.replicas[l.key()])
		}
	}
}

// compare handles a log that was rewritten although its leader epochs do not show it. The broker does
// that only after a crash or a truncation, and otherwise the pieces are the better copy.
func (r *round) compare(ctx context.Context, rep *replica) {
	if !rep.rewritten(ctx) {
		return
	}

	// An election may have truncated the log since this round's snapshot.
	end := rep.Pieces[len(rep.Pieces)-1].Next
	now, err := r.opt.Volume.Lineage(rep.Name)
	sameLineage := err == nil && now.TopicID == rep.TopicID && now.Epochs.DivergesAt(rep.Epochs) >= end
	switch {
	case !sameLineage:
		rep.verified = 0
	case rep.durable:
		r.opt.Log.Error("a segment has other records than the broker had committed; the backup keeps the original ones, "+
			"see docs/repair.md#damage-before-the-upload", "partition", rep.Name, alert.Event())
		rep.damagedBelow = end
	default:
		r.opt.Log.Info("a log differs from its stored tail, which is uploaded again", "partition", rep.Name)
		rep.drop(func(tail.Piece) bool { return true })
		rep.refill = true
	}
}

// expireRemoved forgets the removed replicas whose records the remaining replicas have stored, and
// those of topics that were deleted long enough ago.
func (r *round) expireRemoved() {
	s := r.state
	for key, rep := range s.replicas {
		if rep.Removed.IsZero() || rep.removedRounds < handoverRounds {
			continue
		}
		others := s.peers.coverage(rep)
		listed, _ := s.peers.lastListed(rep)
		listedLater := r.now.Sub(listed) < r.latest.Sub(rep.Removed.Add(2*r.opt.Interval))
		covered := listedLater &&
			!slices.ContainsFunc(rep.Pieces, func(p tail.Piece) bool { return !others.covers(span{p.From, p.Next}) })
		moved := rep.handedOver(covered, r.now)
		if moved && r.period(rep.Name) > 0 {
			r.keepDeletedPieces(rep)
		}
		expired := r.earliest.Sub(rep.Removed) >= max(r.opt.KeepDeleted, handoverRounds*r.opt.Interval)
		if moved || (expired && !covered) {
			delete(s.replicas, key)
		}
	}
}

// missing returns the committed offsets of a replica that are in no store, and notes the first.
func (r *round) missing(rep *replica) spans {
	elsewhere := slices.Concat(rep.log.uploaded(), r.state.peers.coverage(rep))
	gaps, first := rep.gaps(elsewhere, rep.Pieces)

	// A recovery finds a piece only through a stored index, and the last PUT of the index may have failed.
	_, firstUnindexed := rep.gaps(elsewhere, r.state.storedEntry(rep).Pieces)
	rep.storedBelow = min(first, firstUnindexed)
	r.progress.setStored(rep.Name, rep.storedBelow, r.now, r.old)
	return gaps
}

// task is the new records of one replica that this round uploads.
type task struct {
	rep   *replica
	gaps  spans
	first bool // this volume is responsible for the partition, and does not merely step in
}

// plan returns what this volume has to upload. Its own partitions come first, and among them those
// with the fewest missing offsets, so that a backlog in one does not delay the others.
func (r *round) plan() (tasks []task) {
	s := r.state
	settled := map[*replica]uint64{}
	for _, rep := range s.sorted() {
		if rep.log == nil {
			continue
		}
		gaps := r.missing(rep)
		settled[rep] = r.progress.watermarkAt(rep.Name, r.old)
		s.peers.markDead(rep, settled[rep], r.old)
		rep.refill = rep.refill && len(gaps) > 0
		if len(gaps) > 0 && gaps[0].from >= rep.log.Cleaned {
			tasks = append(tasks, task{rep: rep, gaps: gaps})
		}
	}
	for i := range tasks {
		t := &tasks[i]
		t.first = t.rep.refill || s.peers.isFirst(t.rep, s.id.ID, settled[t.rep])
	}
	tasks = slices.DeleteFunc(tasks, func(t task) bool {
		return !t.first && !r.last && t.gaps[0].from >= settled[t.rep]
	})
	weight := func(t task) uint64 {
		n := min(t.gaps[len(t.gaps)-1].next-t.gaps[0].from, 1<<62)
		if !t.first {
			n += 1 << 62
		}
		return n
	}
	slices.SortStableFunc(tasks, func(a, b task) int { return cmp.Compare(weight(a), weight(b)) })
	return tasks
}

// upload stores the new records in packs, and then the index. If a pack fails, the index still gets
// the pieces that continue their tails.
func (r *round) upload(ctx context.Context) error {
	tasks := r.plan()
	r.meter.track(tasks)
	rescues := r.planRescues()
	last := r.planLastRounds()
	if len(tasks)+len(rescues)+len(last) > 0 { // first, so that an outage does not cost a pass over the backlog in each round
		if err := r.confirmOwner(ctx); err != nil {
			return err
		}
	}
	began := r.opt.Now()
	p := r.newPacker(r.packSize(), r.roundSize())
	defer p.close()
	if err := r.readNew(ctx, p, last, rescues, tasks); err != nil {
		return err
	}
	added, packErr := p.store(ctx)
	writer := tail.Running
	if r.last && !r.backlog && packErr == nil { // readers take this state for a backup that has caught up
		writer = tail.Unmounted
	}
	var indexErr error
	if packErr == nil {
		r.measure(p.uploads, r.opt.Now().Sub(began))
		indexErr = r.storeIndex(ctx, writer)
	} else {
		r.rates = rates{} // smaller packs lose less
		if !added {
			return packErr
		}
		indexErr = r.writeIndex(ctx, writer)
	}
	if indexErr == nil {
		r.finishLastRounds(last)
		for _, rep := range r.state.replicas {
			if rep.log != nil {
				r.missing(rep)
			}
		}
	}
	return cmp.Or(packErr, indexErr)
}

// readNew adds new records to a packer until it is full, and notes whether a backlog remains.
func (r *round) readNew(ctx context.Context, p *packer, last []*lastTask, rescues []rescue, tasks []task) error {
	// The removed segments are about to be deleted, so they come first, but leave half of the round.
	limit := p.limit
	p.limit = limit / 2
	p.due = time.Now().Add(r.opt.Interval / 2)
	if err := r.readLast(ctx, p, last); err != nil {
		return err
	}
	if err := r.rescue(ctx, p, rescues); err != nil {
		return err
	}
	rescuesRemain := p.overflows()
	p.limit = limit
	p.due = time.Now().Add(r.opt.Interval / 2)
	for _, t := range tasks {
		for _, gap := range t.gaps {
			if p.full() {
				break
			}
			one, err := p.read(ctx, t.rep, gap)
			p.keep(one)
			switch {
			case ctx.Err() != nil:
				return ctx.Err()
			case errors.Is(err, errQueued): // the gap remains
			case err != nil:
				r.fail(t.rep.log, err)
			case len(t.rep.log.Segments) == 0:
				r.fail(t.rep.log, errNoSegment)
			case len(one.pieces) == 0:
				t.rep.emptyRange = gap
			}
		}
	}
	r.backlog = rescuesRemain || p.overflows()
	return nil
}

// confirmOwner must precede each write to the store. It sends requests once per round.
func (r *round) confirmOwner(ctx context.Context) error {
	if r.owner {
		return nil
	}
	if err := r.opt.Volume.CheckOwner(ctx); err != nil {
		return err
	}
	r.owner = true
	return nil
}

// storeIndex writes the index of a round that has stored all of its packs.
func (r *round) storeIndex(ctx context.Context, writer tail.State) error {
	if err := r.writeIndex(ctx, writer); err != nil {
		return err
	}
	r.stored = true
	r.state.indexed = r.now
	for _, rep := range r.state.replicas {
		if !rep.Removed.IsZero() && !r.backlog {
			rep.removedRounds++
		}
	}
	return nil
}

// writeIndex writes the index, unless the store has it already, recently and with the active key.
func (r *round) writeIndex(ctx context.Context, writer tail.State) error {
	s := r.state
	key, err := r.opt.Store.ActiveName(ctx)
	if err != nil {
		return err
	}
	r.noteInterruption()
	s.trackResidue(r.date)
	if x := s.index(writer, r.now); !s.isStored(x) || key != s.storedKey || r.date.Sub(s.stored.Written) >= renewal {
		if err := r.confirmOwner(ctx); err != nil {
			return err
		}
		x.Written = r.date
		x.Summary = r.writeSummary(ctx, x)
		s.uncertain = true
		if err := s.at.WriteIndex(ctx, r.opt.Store, x); err != nil {
			return err
		}
		s.stored = x
		s.uncertain = false
		s.storedKey = key
	}
	return nil
}
