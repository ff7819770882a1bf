package evict

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
)

// due returns the segments of a partition that retention no longer keeps, and counts the other
// local segments. untiered is the reason why the partition is not tiered, or "".
func (r *request) due(p *volume.Partition, segs []volume.Segment, partitions int, untiered layout.Reason, now time.Time) []volume.Segment {
	rule, keeps := r.e.rule(p)
	var due []volume.Segment
	if untiered == "" {
		candidates, _ := withoutRehydrated(slices.Clone(segs), now)
		n, _ := rule.surplus(candidates, partitions, now)
		due = candidates[:n]
	}
	rest := due
	for _, s := range segs {
		switch {
		case len(rest) > 0 && rest[0].File == s.File:
			rest = rest[1:]
		case !local(s) || s.Empty:
		case s.Active:
			count(r.result.NotDue, cmp.Or(untiered, status.ReasonActive), localSize(s))
		default:
			count(r.result.NotDue, cmp.Or(untiered, keeps), localSize(s))
		}
	}
	return due
}

// PlanEviction predicts the result of [Evictor.EvictNow] from the broker's checkpoints and the
// last upload attempts. It changes nothing and sends no request to the store, so Uploaded may
// include segments that turn out to be shared.
func (e *Evictor) PlanEviction(ctx context.Context, topics func(string) bool, all bool) (Result, error) {
	r, err := e.newRequest(ctx)
	if err != nil {
		return r.result, err
	}
	r.repairAll(ctx, topics, true)

	r.collect(topics, all)
	pass := e.pass()
	for _, t := range r.targets {
		r.predict(t, pass)
	}
	return r.result, nil
}

// predict counts what advance would do with a target.
func (r *request) predict(t *target, pass *pass) {
	segs := t.p.Segments()
	r.noteCause(t.p, r.e.uploads.LastError(t.p))
	var floor, behind layout.Reason // set once an earlier segment is not uploaded, or stays local
	quarantined := slices.IndexFunc(segs, func(s volume.Segment) bool { return s.State == volume.Quarantined })
	failing := false
	for _, w := range t.rest {
		s, ok := w.find(segs)
		if !ok {
			continue
		}
		if quarantined >= 0 && segs[quarantined].Start < s.Start {
			floor = status.ReasonFloor
		}
		var why layout.Reason
		if s.State == volume.Local {
			why = r.e.uploads.ReasonLocal(t.p, s)
			switch {
			case !slices.Contains([]layout.Reason{status.ReasonNotYet, status.ReasonStaggered, status.ReasonElsewhere}, why):
				floor = status.ReasonFloor
				failing = failing || why == status.ReasonFailing
			case !failing && r.e.unreachableReason() == "":
				r.countUploaded(w.bytes, why == status.ReasonElsewhere)
				why = ""
			}
		}
		why = cmp.Or(why, floor, pass.blockedByCheckpoint(t.p, s), r.e.riskReason(t.p), archived(s),
			r.e.unreachableReason(), behind)
		if why == "" {
			r.result.Evicted.Add(w.bytes)
			continue
		}
		r.countStayed(why, w.bytes)
		if !allowsLaterEvictions(why) {
			behind = status.ReasonBehind
		}
	}
}
