package catalog

import (
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// dateStart sets date and replicaReports.
func (sf *startFinder) dateStart() {
	for _, r := range sf.replicas {
		if r.serves() {
			sf.replicaReports = append(sf.replicaReports, r.reports)
		}
		for _, one := range r.reports {
			seen := one.since()
			earliest := sf.date.IsZero() || seen.Before(sf.date)
			if one.start == sf.offset && earliest && !sf.mayPrecedeRewind(one) {
				sf.date = seen
			}
		}
	}
}

// mayPrecedeRewind reports whether the offsets below an empty replica's start may have been written
// again since its report: their leader epoch is in no report yet, and has later records. Uploads
// finish out of order, so the one that rewoundBelow needs may still be in flight.
func (sf *startFinder) mayPrecedeRewind(one *report) bool {
	if one.start == 0 || len(one.epochs) > 0 {
		return false
	}

	epoch := sf.lineage.At(one.start - 1)
	hasEpoch := func(other *report) bool { return other.epochs.Last().Epoch >= epoch }
	if epoch == kafka.NoEpoch || slices.ContainsFunc(sf.reports(), hasEpoch) {
		return false
	}

	since := one.since()
	for _, s := range sf.segments {
		storedLater := len(s.Copies) > 0 && s.Copies[0].stored.After(since)
		if s.epoch == epoch && storedLater && timeOf(s.last).After(since) {
			return true
		}
	}
	return false
}
