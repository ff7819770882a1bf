package topicreport

import (
	"context"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/objstore"
)

// keptObjects says what the bucket keeps of the objects that tierfs has deleted.
type keptObjects struct {
	blockers []Blocker // empty if it keeps nothing
	until    time.Time // when all of that has expired; zero if that is unknown
}

// checkBucket finds out what the bucket keeps, and sets [Report.NotChecked] if it cannot.
func (r *Report) checkBucket(ctx context.Context, o Options) (k keptObjects) {
	if o.KeepsDeleted == nil {
		return k
	}
	const kind = "bucket"
	all, err := o.KeepsDeleted(ctx)
	if err != nil {
		r.NotChecked = human.OneLine(err)
		fix := "see docs/reference/stores.md#deleted-objects"
		return keptObjects{blockers: []Blocker{{Kind: kind, Reason: "tierfs cannot read " + r.NotChecked, Fix: fix}}}
	}

	for _, kept := range all {
		h := Blocker{Kind: kind, Reason: "the bucket keeps " + kept.What}
		if kept.Until.IsZero() {
			h.Reason += ", and tierfs sees no lifecycle rule that expires all of them"
			h.Fix = seeManual
		}
		if !slices.Contains(k.blockers, h) {
			k.blockers = append(k.blockers, h)
		}
		if kept.Until.After(k.until) {
			k.until = kept.Until.UTC()
		}
	}
	if slices.ContainsFunc(all, func(kept objstore.Kept) bool { return kept.Until.IsZero() }) {
		k.until = time.Time{}
	}
	return k
}

// holdBack corrects an erasure that accounts only for the current objects. It cannot subtract the bucket's
// period from the time: an object that was deleted a minute ago may have records that Kafka dropped long before.
func (k keptObjects) holdBack(e *Erasure) {
	if len(k.blockers) == 0 {
		return
	}
	if !k.until.IsZero() && !e.Before.IsZero() {
		e.Scheduled = Schedule{Before: e.Before, At: k.until}
	}
	e.Before = time.Time{}
	e.Blockers = slices.Concat(k.blockers, e.Blockers)
}
