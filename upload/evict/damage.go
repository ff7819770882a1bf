package evict

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/loop"
)

const (
	// damageTick is how long a segment must be unchanged before it is examined, so that a program
	// that writes all of it does not cause one read after another.
	damageTick = time.Second
	// damageBackoff is the delay after an examination or a repair has failed.
	damageBackoff = time.Minute
)

// damagedSegment is a segment that differs from its object, or is missing.
type damagedSegment struct {
	partition, name string
	// brokerMustStop is set if the running broker has loaded the segment with the wrong size, or not at all.
	brokerMustStop bool
	// disputed is set if only an operator who names the file can choose between it and its object.
	disputed bool
	// missing is set if the file was removed, and atEnd if that was at an end of its log.
	missing, atEnd bool
}

// damagedSegments returns the damaged and the missing segments, ordered by partition and base offset.
func (e *Evictor) damagedSegments() (list []damagedSegment) {
	for _, s := range e.Volume.Damage.List() {
		if s.Damaged {
			list = append(list, damagedSegment{partition: s.Partition.Path(), name: s.Name(), brokerMustStop: s.WrongSizeLoaded, disputed: s.Disputed})
		}
	}
	for _, m := range e.Volume.Damage.Missing() {
		list = append(list, damagedSegment{
			partition: m.Partition.Path(), name: m.Name(), brokerMustStop: m.BrokerMustStop, disputed: m.Disputed, missing: true, atEnd: m.AtEnd,
		})
	}

	slices.SortFunc(list, func(a, b damagedSegment) int {
		return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.name, b.name))
	})
	return list
}

// damaged groups the damaged and the missing segments by partition.
func (e *Evictor) damaged() (list []status.Damaged) {
	for _, s := range e.damagedSegments() {
		if len(list) == 0 || list[len(list)-1].Partition != s.partition {
			list = append(list, status.Damaged{Partition: s.partition, First: s.name})
		}
		last := &list[len(list)-1]
		last.Segments++
		last.BrokerMustStop = last.BrokerMustStop || s.brokerMustStop
		if s.missing {
			last.Removed++
		}
		if s.atEnd {
			last.RemovedAtEnd++
		} else if s.disputed {
			last.Disputed = append(last.Disputed, s.name)
		}
	}
	return list
}

// suspectVisit is what WatchDamage remembers about a suspect.
type suspectVisit struct {
	changes   int64
	notBefore time.Time
}

// WatchDamage examines the segments that may differ from their objects, and repairs the corrupt ones.
// An examination runs even while the mount is paused or the store is unreachable.
func (e *Evictor) WatchDamage(ctx context.Context) {
	ctx = diskpacer.As(ctx, diskpacer.Compare)
	var visits map[*volume.File]suspectVisit
	for {
		previous := visits
		visits = map[*volume.File]suspectVisit{}
		for _, s := range e.Volume.Damage.List() {
			visits[s.File] = e.visitSuspect(ctx, s, previous[s.File])
		}

		// A rename or the end of the scan can turn a file that is no segment into one.
		var next time.Time
		if e.Volume.Damage.Any() {
			next = time.Now().Add(damageTick)
		}
		select {
		case <-ctx.Done():
			return
		case <-e.Volume.Damage.C():
		case <-loop.TimerAt(next):
		}
	}
}

// visitSuspect takes the next step for a suspect, if one is due.
func (e *Evictor) visitSuspect(ctx context.Context, s volume.Suspect, visit suspectVisit) suspectVisit {
	now := time.Now()
	if changes := s.File.Changes(); changes != visit.changes {
		return suspectVisit{changes, now.Add(damageTick)}
	}

	var err error
	switch {
	case now.Before(visit.notBefore):
	case !s.Examined:
		err = e.Volume.Damage.Examine(ctx, s)
	case s.Disputed || !e.Gate.MayAct():
	case !s.Repairable:
		err = e.Volume.Damage.Compare(ctx, s.File)
	case s.Corrupt && e.riskReason(s.Partition) == "":
		_, err = e.repair(ctx, s, false)
	}

	_, refused := errors.AsType[*volume.Refused](err)
	if err != nil && !refused && ctx.Err() == nil {
		e.Log.Warn("cannot examine or repair a segment that may be damaged; retrying",
			"partition", s.Partition.Path(), "segment", s.Name(), "err", err, alert.Event())
		visit.notBefore = time.Now().Add(damageBackoff)
	}
	return visit
}

// repair evicts a suspect to its object if it is damaged, and reports whether it did.
func (e *Evictor) repair(ctx context.Context, s volume.Suspect, requested bool) (bool, error) {
	unlock, err := e.lockEviction(ctx, s.File)
	if err != nil {
		return false, err
	}
	defer unlock()

	repaired, err := e.Volume.Transfers.Repair(ctx, s, requested)
	if repaired {
		e.Metrics.Evicted(s.Record.Size)
	}
	return repaired, err
}

// RepairNow makes the repairs with which [Evictor.EvictNow] begins, in all topics, and evicts nothing else.
func (e *Evictor) RepairNow(ctx context.Context, progress func(Step)) (Result, error) {
	r, err := e.beginWithRepairs(e.Volume.Pacer.For(ctx, diskpacer.Evict), nil, progress)
	return r.result, cmp.Or(err, ctx.Err())
}

// beginWithRepairs returns a request whose repairs are done. The request is not nil even if there is an error.
func (e *Evictor) beginWithRepairs(ctx context.Context, topics func(string) bool, progress func(Step)) (*request, error) {
	r, err := e.newRequest(ctx)
	if err != nil {
		return r, err
	}

	r.progress = progress
	e.Volume.StoreCheck.EndBackoff()
	r.repairAll(ctx, topics, false)
	return r, nil
}

// repairAll repairs the damaged segments of the selected topics, and puts the missing ones back.
// A dry run only counts them.
func (r *request) repairAll(ctx context.Context, topics func(string) bool, dryRun bool) {
	selects := func(p *volume.Partition) bool { return topics == nil || topics(p.Name().Topic) }
	for _, s := range r.e.Volume.Damage.List() {
		if selects(s.Partition) {
			r.repair(ctx, s, dryRun)
		}
	}

	// A later segment that is put back first would look like the result of a truncation.
	failed := map[*volume.Partition]error{}
	for _, m := range r.e.Volume.Damage.Missing() {
		if !selects(m.Partition) {
			continue
		}

		err := cmp.Or(r.e.Volume.Damage.CheckPutBack(m), failed[m.Partition])
		if err == nil && !dryRun {
			err = r.e.Volume.Transfers.PutBack(ctx, m)
			failed[m.Partition] = err
		}
		r.countRepair(m.Partition, m.Record, err)
	}
}

// repair repairs a suspect, and counts it if it is damaged.
func (r *request) repair(ctx context.Context, s volume.Suspect, dryRun bool) {
	var repaired bool
	var err error
	if dryRun {
		repaired, err = r.e.Volume.Damage.CheckRepair(ctx, s)
	} else {
		repaired, err = r.e.repair(ctx, s, true)
	}

	// Meanwhile, the background may have repaired the segment, or the broker deleted it.
	_, isSuspect := r.e.Volume.Damage.Describe(s.File)
	if repaired || (err != nil && isSuspect) {
		r.countRepair(s.Partition, s.Record, err)
		r.counted[s.File] = true
	}
}

// countRepair counts a segment as repaired, or under the reason for which its repair has failed.
func (r *request) countRepair(p *volume.Partition, rec marker.Marker, err error) {
	path := p.Path() + "/" + backing.SegmentName(rec.Start)
	forOperator := []layout.Reason{status.ReasonBrokerMustStop, status.ReasonDisputed, status.ReasonRemovedAtEnd}
	refused, isRefusal := errors.AsType[*volume.Refused](err)

	switch {
	case err == nil:
		r.result.Repaired.Add(rec.Size)
		r.report(Step{Action: "repair", Segment: path, Bytes: rec.Size})
	case isRefusal && slices.Contains(forOperator, refused.Reason):
		r.countStayed(refused.Reason, rec.Size)
	default:
		r.countStayed(status.ReasonDamaged, rec.Size)
		r.noteCause(p, err)
	}
}
