package history

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/marker"
)

// groups returns all entries. A group has those that can be merged, the oldest first.
func (k *Keeper) groups() (groups [][]*entry) {
	history := map[historyKey][]*entry{}
	for _, e := range k.list() {
		if e.manifest.History == nil || !k.owns(e.manifest) {
			groups = append(groups, []*entry{e})
		} else {
			history[keyOf(e.manifest)] = append(history[keyOf(e.manifest)], e)
		}
	}
	for _, group := range history {
		slices.SortFunc(group, func(a, b *entry) int {
			x, y := a.manifest.History, b.manifest.History
			return cmp.Or(
				x.Began.Compare(y.Began),
				cmp.Compare(x.CleanedEnd, y.CleanedEnd),
				slices.Compare(a.id.id[:], b.id.id[:]),
			)
		})
		groups = append(groups, group)
	}
	return groups
}

// syncGroup merges the entries of a group, and calls sync for the results. An entry is dropped only
// after the store has the one that has absorbed it.
func (p *pass) syncGroup(ctx context.Context, group []*entry) error {
	for len(group) > 0 {
		e := group[0]
		n := 1
		for n < len(group) && !p.beginsVersion(group[n].manifest, e.manifest) {
			n++
		}
		if n > 1 {
			m := clone(e.manifest)
			for _, later := range group[1:n] {
				absorb(m, later.manifest)
			}
			e.saved, e.stored = false, false
			p.replace(e, m)
		}
		if err := p.sync(ctx, e); err != nil {
			return err
		}
		for _, absorbed := range group[1:n] {
			if err := p.expire(ctx, absorbed); err != nil {
				return err
			}
		}
		group = group[n:]
	}
	return nil
}

// beginsVersion reports whether a version of a compacted log is kept in addition to the previous
// one. That lets the previous one expire.
func (k *Keeper) beginsVersion(m, previous *bucket.FinalManifest) bool {
	isWhole := m.History.Cleaned && m.Manifest.Compacted
	interval := min(k.period(m), bucket.VersionInterval)
	return isWhole && (!previous.Manifest.Compacted || m.History.Began.Sub(previous.History.Began) >= interval)
}

// absorb adds a later manifest of the same partition to m, and returns the uploads that it has added.
// Of the cleaner's input, it takes only what the cleaner had not processed before.
func absorb(m, later *bucket.FinalManifest) (added []marker.Marker) {
	h := m.History
	for i, rec := range later.Manifest.Records {
		same := func(other marker.Marker) bool { return deletion.KeyOf(other) == deletion.KeyOf(rec) }
		at, _ := slices.BinarySearchFunc(m.Manifest.Records, rec.Start, func(r marker.Marker, start uint64) int {
			return cmp.Compare(r.Start, start)
		})
		cleanedBefore := h.Cleaned && rec.Start < max(h.CleanedEnd, m.Manifest.Next)
		if cleanedBefore || slices.ContainsFunc(m.Manifest.Records[at:], same) {
			continue
		}
		if m.Manifest.Registry == nil {
			m.Manifest.Registry = map[string]bucket.Registration{}
		}
		m.Manifest.Registry[rec.Incarnation.String()] = later.Manifest.Registry[rec.Incarnation.String()]
		m.Manifest.Records = slices.Insert(m.Manifest.Records, at, rec)
		if !h.Cleaned {
			h.Times = slices.Insert(h.Times, at, later.History.Times[i])
		}
		added = append(added, rec)
	}
	h.CleanedEnd = max(h.CleanedEnd, later.History.CleanedEnd)
	trimmed := slices.Concat(h.TrimmedEpochs, later.History.TrimmedEpochs)
	h.TrimmedEpochs = trimmed[max(0, len(trimmed)-maxTrimmedEpochs):]
	if later.Removed.Before(m.Removed) {
		return added
	}
	m.Removed, m.Until = later.Removed, later.Until
	if !h.Cleaned && later.LogStart > 0 { // trimmed epochs and manual removals have none
		m.LogStart = later.LogStart
		m.Manifest.Files = later.Manifest.Files
	}
	return added
}

// clone returns a copy of a history manifest that absorb may modify.
func clone(m *bucket.FinalManifest) *bucket.FinalManifest {
	c := *m
	c.History = new(*m.History)
	c.History.Times = slices.Clone(m.History.Times)
	c.Manifest.Records = slices.Clone(m.Manifest.Records)
	c.Manifest.Registry = maps.Clone(m.Manifest.Registry)
	return &c
}
