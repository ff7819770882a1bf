package backup

import (
	"context"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/bucket/tail"
)

// A new topic changes the fingerprints of all volumes at once. A reader therefore keeps each peer's
// list, at two bytes per replica, and updates it from a section that has only the recent changes.

// changes turn any of a volume's recent lists of fingerprints into the current one.
type changes struct{ added, removed []fingerprint }

// recentLists has the fingerprints of the volume's last settleRounds summaries.
type recentLists [][]fingerprint

// advance records the list of a new summary.
func (recent *recentLists) advance(current []fingerprint) (c changes) {
	for _, earlier := range *recent {
		c.added = union(c.added, difference(current, earlier))
		c.removed = union(c.removed, difference(earlier, current))
	}
	all := append(*recent, current)
	*recent = all[max(0, len(all)-settleRounds):]
	return c
}

// readList returns the common section of a peer's summary. known is an earlier version of it, or nil.
func (r *round) readList(ctx context.Context, at tail.Location, summary *tail.Summary, known []byte) ([]byte, error) {
	if known != nil && xxh3.Hash(known) != summary.Digest {
		section, err := at.ReadSection(ctx, r.opt.Store, summary, tail.ChangesSlot)
		if err != nil {
			return nil, err
		}
		c := decodeChanges(section)
		known = encodeFingerprints(difference(union(decodeFingerprints(known), c.added), c.removed))
	}
	if xxh3.Hash(known) == summary.Digest {
		return known, nil
	}
	list, err := at.ReadSection(ctx, r.opt.Store, summary, tail.CommonSlot)
	if err == nil && xxh3.Hash(list) != summary.Digest {
		return nil, errMismatch
	}
	return list, err
}

// union returns the fingerprints of both lists in ascending order.
func union(a, b []fingerprint) []fingerprint {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

// difference returns the fingerprints of a that the ascending list b lacks.
func difference(a, b []fingerprint) []fingerprint {
	return slices.DeleteFunc(slices.Clone(a), func(f fingerprint) bool {
		_, found := slices.BinarySearch(b, f)
		return found
	})
}
