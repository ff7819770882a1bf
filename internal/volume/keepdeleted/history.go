package keepdeleted

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/archive/catalog"
	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/marker"
)

// The broker renames segments while it holds their log's lock, so a removal is first noted only in
// memory. It becomes an entry of its own in the next Sync, or before the broker unlinks a segment.
// Sync then merges the entries of a partition.

// A Removal describes one segment that Kafka removes from a replica.
type Removal struct {
	Cluster string
	// Manifest has the directory's path and small files, and the segment's upload if there is one. It can
	// also be the manifest of a whole compacted log. Cleaned is then set, and Next is 0.
	Manifest storefmt.Manifest
	Next     uint64 // the base offset of the following segment
	Cleaned  bool   // the log cleaner replaces the segment
}

// historyKey identifies the manifests that can be merged.
type historyKey struct {
	partition storefmt.PartitionHash
	cleaned   bool
}

func keyOf(m *storefmt.FinalManifest) historyKey {
	topicID := catalog.TopicID(m.Manifest.Files[storefmt.TopicFile])
	return historyKey{storefmt.HashPartition(topicID, m.Manifest.Path), m.History.Cleaned}
}

// validate checks what the keeper relies on in a manifest that it has read.
func validate(id name, m *storefmt.FinalManifest) error {
	h := m.History
	if (h != nil) != (id.dir == storefmt.HistoryDir) || h != nil && !h.Cleaned && len(h.Times) != len(m.Manifest.Records) {
		return fmt.Errorf("%w: the times of its removals do not match its kind", storefmt.ErrManifest)
	}
	return nil
}

// KeepsHistory reports whether the keeper takes the removals of a topic.
func (k *Keeper) KeepsHistory(topic string) bool {
	return k.opt.History != nil && k.opt.History(topic) > 0
}

// Note retains the uploads of a removal. It does no I/O.
func (k *Keeper) Note(r Removal) {
	m := &storefmt.FinalManifest{Cluster: r.Cluster, Manifest: r.Manifest}
	m.Manifest.Records = slices.Clone(r.Manifest.Records)
	m.Manifest.Registry = maps.Clone(r.Manifest.Registry)
	k.stamp(m, k.opt.History(catalog.TopicOf(m.Manifest.Path)))
	m.History = &storefmt.History{Began: m.Removed, Cleaned: r.Cleaned}
	if r.Cleaned {
		m.History.CleanedEnd = r.Next
	} else {
		m.LogStart = r.Next
		m.History.Times = slices.Repeat([]time.Time{m.Removed}, len(m.Manifest.Records))
	}
	defer k.Wake()
	k.mu.Lock()
	defer k.mu.Unlock()
	if earlier := k.pending[keyOf(m)]; earlier != nil {
		m.Manifest.Records = absorb(earlier, m)
	} else {
		k.pending[keyOf(m)] = m
	}
	k.count(m, 1)
}

// moveToHistory takes the uploads below the log start offset out of the final manifest of a replica.
// Retention has not removed their segments yet, and would have made them a part of the history.
func (k *Keeper) moveToHistory(m *storefmt.FinalManifest) {
	all := m.Manifest
	m.Manifest.Records = slices.DeleteFunc(slices.Clone(all.Records), func(rec marker.Marker) bool { return rec.End < m.LogStart })
	deleted := slices.DeleteFunc(slices.Clone(all.Records), func(rec marker.Marker) bool { return rec.End >= m.LogStart })
	if len(deleted) == 0 || !k.KeepsHistory(catalog.TopicOf(all.Path)) {
		return
	}
	removed := storefmt.Manifest{Path: all.Path, Layout: all.Layout, Files: all.Files, Registry: all.Registry, Records: deleted}
	k.Note(Removal{Cluster: m.Cluster, Manifest: removed, Next: m.LogStart})
	k.Persist(storefmt.HashPartition(catalog.TopicID(all.Files[storefmt.TopicFile]), all.Path))
}

// absorb adds a later manifest of the same partition to m, and returns the uploads that it has added.
// Of the cleaner's input, it takes only what the cleaner had not processed before.
func absorb(m, later *storefmt.FinalManifest) (added []marker.Marker) {
	h := m.History
	for i, rec := range later.Manifest.Records {
		same := func(other marker.Marker) bool { return deletion.KeyOf(other) == deletion.KeyOf(rec) }
		at, _ := slices.BinarySearchFunc(m.Manifest.Records, rec.Start, func(r marker.Marker, start uint64) int { return cmp.Compare(r.Start, start) })
		if h.Cleaned && rec.Start < max(h.CleanedEnd, m.Manifest.Next) || slices.ContainsFunc(m.Manifest.Records[at:], same) {
			continue
		}
		if m.Manifest.Registry == nil {
			m.Manifest.Registry = map[string]storefmt.Registration{}
		}
		m.Manifest.Registry[rec.Incarnation.String()] = later.Manifest.Registry[rec.Incarnation.String()]
		m.Manifest.Records = slices.Insert(m.Manifest.Records, at, rec)
		if !h.Cleaned {
			h.Times = slices.Insert(h.Times, at, later.History.Times[i])
		}
		added = append(added, rec)
	}
	h.CleanedEnd = max(h.CleanedEnd, later.History.CleanedEnd)
	if later.Removed.Before(m.Removed) {
		return added
	}
	m.Removed, m.Until = later.Removed, later.Until
	if !h.Cleaned {
		m.LogStart = later.LogStart
		m.Manifest.Files = later.Manifest.Files
	}
	return added
}

// clone returns a copy of a history manifest that absorb may modify.
func clone(m *storefmt.FinalManifest) *storefmt.FinalManifest {
	c := *m
	c.History = new(*m.History)
	c.History.Times = slices.Clone(m.History.Times)
	c.Manifest.Records = slices.Clone(m.Manifest.Records)
	c.Manifest.Registry = maps.Clone(m.Manifest.Registry)
	return &c
}

// Persist durably saves the noted removals of a partition. The caller does so before a removed
// segment's marker becomes a tombstone, because only the marker's name shows the removal after a
// crash. If the disk refuses the file, Sync tries again.
func (k *Keeper) Persist(partition storefmt.PartitionHash) {
	k.flush(historyKey{partition, false})
	k.flush(historyKey{partition, true})
}

// Noting reports whether there are removals that Sync has not seen.
func (k *Keeper) Noting() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.pending) > 0
}

func (k *Keeper) flushAll() {
	k.mu.Lock()
	keys := slices.Collect(maps.Keys(k.pending))
	k.mu.Unlock()
	for _, key := range keys {
		k.flush(key)
	}
}

// flush turns a pending manifest into an entry, which takes over the counts of its uploads.
func (k *Keeper) flush(key historyKey) {
	k.flushing.Lock()
	defer k.flushing.Unlock()
	k.mu.Lock()
	m := k.pending[key]
	delete(k.pending, key)
	k.mu.Unlock()
	if m == nil {
		return
	}
	e := &entry{id: name{storefmt.HistoryDir, storefmt.NewHistoryID(key.partition)}, manifest: m, fresh: true}
	err := k.save(e.id, m)
	if err != nil {
		k.opt.Log.Error("cannot persist the manifest of removed segments; retrying", "partition", m.Manifest.Path, "err", err, alert.Event())
	}
	e.saved = err == nil
	k.mu.Lock()
	defer k.mu.Unlock()
	k.entries[e.id] = e
}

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
			return cmp.Or(x.Began.Compare(y.Began), cmp.Compare(x.CleanedEnd, y.CleanedEnd), slices.Compare(a.id.id[:], b.id.id[:]))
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
// one. That happens once in each period, so that the previous one can expire.
func (k *Keeper) beginsVersion(m, previous *storefmt.FinalManifest) bool {
	isWhole := m.History.Cleaned && m.Manifest.Compacted
	return isWhole && (!previous.Manifest.Compacted || m.History.Began.Sub(previous.History.Began) >= k.period(m))
}

// nextExpiry returns when a manifest, or the first segment in it, is due to be released. It adds a
// hundredth of the period for a segment, so that one PUT releases many.
func nextExpiry(m *storefmt.FinalManifest) time.Time {
	if m.History == nil || len(m.History.Times) == 0 {
		return m.Until
	}
	period := m.Until.Sub(m.Removed)
	first := slices.MinFunc(m.History.Times, time.Time.Compare).Add(period + period/100)
	if first.After(m.Until) {
		return m.Until
	}
	return first
}

// expireSegments releases the removed segments whose period is over.
func (p *pass) expireSegments(ctx context.Context, e *entry) error {
	old := e.manifest
	now := time.Now()
	if old.History == nil || old.History.Cleaned || now.Before(nextExpiry(old)) {
		return nil
	}
	m := clone(old)
	m.Manifest.Records = nil
	m.History.Times = nil
	expired := storefmt.Manifest{Registry: old.Manifest.Registry}
	for i, rec := range old.Manifest.Records {
		if removed := old.History.Times[i]; now.Sub(removed) < old.Until.Sub(old.Removed) {
			m.Manifest.Records = append(m.Manifest.Records, rec)
			m.History.Times = append(m.History.Times, removed)
		} else {
			expired.Records = append(expired.Records, rec)
		}
	}
	if err := p.opt.Volume.Tombstone(&expired); err != nil {
		return err
	}
	return p.rewrite(ctx, e, m)
}

// HistoryUsage is what the store has only because of a volume's history. Other replicas may keep
// the same shared objects.
type HistoryUsage struct {
	Segments    int64
	Bytes       int64 // the stored size of their objects
	SharedBytes int64 // the part of Bytes that is in shared objects
}

// HistoryUsage adds up the removed segments that the keeper retains.
func (k *Keeper) HistoryUsage() (u HistoryUsage) {
	var manifests []*storefmt.FinalManifest
	k.mu.Lock()
	for _, e := range k.entries {
		if e.manifest.History != nil {
			manifests = append(manifests, e.manifest)
		}
	}
	k.mu.Unlock()
	counted := map[deletion.UploadKey]bool{}
	for _, m := range manifests {
		for _, rec := range m.Manifest.Records {
			if counted[deletion.KeyOf(rec)] || m.History.Cleaned && rec.Start >= m.History.CleanedEnd {
				continue
			}
			counted[deletion.KeyOf(rec)] = true
			u.Segments++
			u.Bytes += remote.StoredSize(rec)
			if rec.Shared() {
				u.SharedBytes += remote.StoredSize(rec)
			}
		}
	}
	return u
}
