package upload

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/internal/base/diskpace"
	"github.com/tierfs/tierfs/internal/volume/segments"
)

const (
	// damageTick is how long a segment must be unchanged before it is examined, so that a program
	// that writes all of it does not cause one read after another.
	damageTick = time.Second
	// damageBackoff is the delay after an examination or a repair has failed.
	damageBackoff = time.Minute
)

// DamagedSegment is a segment that differs from its object.
type DamagedSegment struct {
	Partition string // its directory
	Name      string
	// BrokerMustStop is set if the running broker has loaded the segment with the wrong size.
	BrokerMustStop bool
}

// damaged returns the damaged segments, ordered by partition and base offset.
func (b *Background) damaged() (list []DamagedSegment) {
	for _, s := range b.volume.Damage.List() {
		if s.Damaged {
			list = append(list, DamagedSegment{s.Partition.Path(), s.Name(), s.WrongSizeLoaded})
		}
	}
	return list
}

// suspectVisit is what watchDamage remembers about a suspect.
type suspectVisit struct {
	changes   int64
	notBefore time.Time
}

// watchDamage examines the segments that may differ from their objects, and repairs the corrupt ones.
// An examination runs even while the mount is paused or the store is unreachable.
func (b *Background) watchDamage(ctx context.Context) {
	ctx = diskpace.As(ctx, diskpace.Compare)
	var visits map[*segments.File]suspectVisit
	for {
		previous := visits
		visits = map[*segments.File]suspectVisit{}
		for _, s := range b.volume.Damage.List() {
			visits[s.File] = b.visitSuspect(ctx, s, previous[s.File])
		}

		// A rename or the end of the scan can turn a file that is no segment into one.
		var next time.Time
		if b.volume.Damage.Any() {
			next = time.Now().Add(damageTick)
		}
		select {
		case <-ctx.Done():
			return
		case <-b.volume.Damage.C():
		case <-timerAt(next):
		}
	}
}

// visitSuspect takes the next step for a suspect, if one is due.
func (b *Background) visitSuspect(ctx context.Context, s segments.Suspect, visit suspectVisit) suspectVisit {
	now := time.Now()
	if changes := s.File.Changes(); changes != visit.changes {
		return suspectVisit{changes, now.Add(damageTick)}
	}

	var err error
	switch {
	case now.Before(visit.notBefore):
	case !s.Examined:
		err = b.volume.Damage.Examine(ctx, s)
	case s.Corrupt && b.mayAct() && b.riskReason(s.Partition) == "":
		_, err = b.repair(ctx, s, false)
	}

	_, refused := errors.AsType[*segments.Refused](err)
	if err != nil && !refused && ctx.Err() == nil {
		b.opt.Log.Warn("cannot examine or repair a segment that may be damaged; retrying",
			"partition", s.Partition.Path(), "segment", s.Name(), "err", err, alert.Event())
		visit.notBefore = time.Now().Add(damageBackoff)
	}
	return visit
}

// repair evicts a suspect to its object if it is damaged, and reports whether it did.
func (b *Background) repair(ctx context.Context, s segments.Suspect, requested bool) (bool, error) {
	unlock, err := b.lockEviction(ctx, s.File)
	if err != nil {
		return false, err
	}
	defer unlock()

	repaired, err := b.volume.Transfers.Repair(ctx, s, requested)
	if repaired {
		b.opt.Metrics.Evicted(s.Record.Size)
	}
	return repaired, err
}

// repairAll repairs the damaged segments of the selected topics for [Background.EvictNow], or only
// counts them for a dry run.
func (r *request) repairAll(ctx context.Context, topics func(string) bool, dryRun bool) {
	for _, s := range r.b.volume.Damage.List() {
		if topics != nil && !topics(s.Partition.Name().Topic) {
			continue
		}

		var repaired bool
		var err error
		switch {
		case !dryRun:
			repaired, err = r.b.repair(ctx, s, true)
		case s.WrongSizeLoaded:
			err = &segments.Refused{Reason: segments.ReasonWrongSizeLoaded}
		default:
			repaired = s.Damaged
		}

		// Meanwhile, the background may have repaired the segment, or the broker deleted it.
		stays := err != nil && slices.ContainsFunc(r.b.volume.Damage.List(), func(now segments.Suspect) bool { return now.File == s.File })
		refused, isRefusal := errors.AsType[*segments.Refused](err)
		switch {
		case repaired:
			r.result.Repaired.add(s.Record.Size)
			r.report(Step{Action: "evict", Segment: s.Partition.Path() + "/" + s.Name(), Bytes: s.Record.Size})
		case !stays:
			continue
		case isRefusal && refused.Reason == segments.ReasonWrongSizeLoaded:
			r.countStayed(refused.Reason, s.Record.Size)
		default:
			r.countStayed(segments.ReasonDamaged, s.Record.Size)
			r.noteCause(s.Partition, err)
		}
		r.counted[s.File] = true
	}
}
