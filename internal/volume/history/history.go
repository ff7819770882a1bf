package history

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/alert"
)

// The broker renames segments while it holds their log's lock, so a removal is first noted only in
// memory. It becomes an entry of its own in the next Sync, or before the broker unlinks a segment.
// Sync then merges the entries of a partition.

// A Removal describes one segment, or some leader epochs, that Kafka removes from a replica.
type Removal struct {
	Cluster string
	// Manifest has the directory's path and small files, and the segment's upload if there is one. It can
	// also be the manifest of a whole compacted log. Cleaned is then set, and Next is 0.
	Manifest bucket.Manifest
	Next     uint64 // the base offset of the following segment; 0 if the log start offset does not move
	Cleaned  bool   // the log cleaner replaces the segment
	// TrimmedEpochs is a result of [TrimmedEpochs]. If it is set, there is no segment, and Next is 0.
	TrimmedEpochs string
}

// historyKey identifies the manifests that can be merged.
type historyKey struct {
	partition bucket.PartitionHash
	cleaned   bool
}

func keyOf(m *bucket.FinalManifest) historyKey {
	topicID := kafka.TopicID(m.Manifest.Files[bucket.TopicFile])
	return historyKey{bucket.HashPartition(topicID, m.Manifest.Path), m.History.Cleaned}
}

// validate checks what the keeper relies on in a manifest that it has read.
func validate(id name, m *bucket.FinalManifest) error {
	h := m.History
	wrongDir := (h != nil) != (id.dir == bucket.HistoryDir)
	wrongTimes := h != nil && !h.Cleaned && len(h.Times) != len(m.Manifest.Records)
	if wrongDir || wrongTimes {
		return fmt.Errorf("%w: the times of its removals do not match its kind", bucket.ErrManifest)
	}
	return nil
}

// KeepsHistory reports whether the keeper takes the removals of a topic.
func (k *Keeper) KeepsHistory(topic string) bool {
	return k.opt.History != nil && k.opt.History(topic) > 0
}

// Note retains the uploads of a removal. It does no I/O.
func (k *Keeper) Note(r Removal) {
	m := k.describe(r, k.opt.History(catalog.TopicOf(r.Manifest.Path)))
	defer k.Wake()
	k.mu.Lock()
	defer k.mu.Unlock()
	if earlier := k.pending[keyOf(m)]; earlier != nil {
		m.Manifest.Records = absorb(earlier, m)
	} else {
		k.pending[keyOf(m)] = m
	}
	k.count(m, 1)
	k.notes++
	k.unsynced[r.Manifest.Path] = k.notes
}

// SyncRemovals stores the history manifests if a partition has removals that no pass has tried to
// store. The caller does so before it stores a manifest without the removed segments, because a
// reader finds an attached segment only through a manifest. The backup waits meanwhile, so the slow
// search of the catalog is left to [Keeper.Sync].
func (k *Keeper) SyncRemovals(ctx context.Context, path string) error {
	if !k.isUnsynced(path) {
		return nil
	}
	p, err := k.beginPass(ctx)
	if err != nil {
		return err
	}
	defer p.end()
	if !k.isUnsynced(path) { // the previous pass has included the partition
		return nil
	}
	return p.syncAll(objstore.WithPriority(ctx, objstore.Housekeeping))
}

func (k *Keeper) isUnsynced(path string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	_, unsynced := k.unsynced[path]
	return unsynced
}

// SaveForMount durably saves a removal for the next mount, which keeps the uploads for its own period,
// or else deletes them. A restore calls it for the deleted segments that it leaves out.
func (k *Keeper) SaveForMount(r Removal) error {
	m := k.describe(r, 0)
	return k.save(name{bucket.HistoryDir, bucket.NewHistoryID(keyOf(m).partition)}, m)
}

// describe returns the history manifest of a removal that happens now.
func (k *Keeper) describe(r Removal, period time.Duration) *bucket.FinalManifest {
	m := &bucket.FinalManifest{Cluster: r.Cluster, Manifest: r.Manifest}
	m.Manifest.Records = slices.Clone(r.Manifest.Records)
	m.Manifest.Registry = maps.Clone(r.Manifest.Registry)
	k.stamp(m, period)
	m.History = &bucket.History{Began: m.Removed, Cleaned: r.Cleaned}
	if r.Cleaned {
		m.History.CleanedEnd = r.Next
	} else {
		m.LogStart = r.Next
		m.History.Times = slices.Repeat([]time.Time{m.Removed}, len(m.Manifest.Records))
	}
	if r.TrimmedEpochs != "" {
		m.History.TrimmedEpochs = []string{r.TrimmedEpochs}
	}
	return m
}

// moveToHistory takes the uploads below the log start offset out of the final manifest of a replica.
// Retention has not removed their segments yet, and would have made them a part of the history. An
// upload that crosses the offset is in both manifests: a replica that has moved releases its final
// manifest's uploads early, and the other replicas may never have had the deleted records.
func (k *Keeper) moveToHistory(m *bucket.FinalManifest) {
	all := m.Manifest
	endsBelow := func(rec marker.Marker) bool { return rec.End < m.LogStart }
	m.Manifest.Records = slices.DeleteFunc(slices.Clone(all.Records), endsBelow)
	startsInLog := func(rec marker.Marker) bool { return rec.Start >= m.LogStart }
	deleted := slices.DeleteFunc(slices.Clone(all.Records), startsInLog)
	k.addToHistory(m.Cluster, all, deleted, m.LogStart)
}

// addToHistory durably adds some uploads of a manifest to the history. next is as in [Removal].
func (k *Keeper) addToHistory(cluster string, all bucket.Manifest, uploads bucket.Markers, next uint64) {
	if len(uploads) == 0 || !k.KeepsHistory(catalog.TopicOf(all.Path)) {
		return
	}
	removed := bucket.Manifest{Path: all.Path, Layout: all.Layout, Files: all.Files, Registry: all.Registry, Records: uploads}
	k.Note(Removal{Cluster: cluster, Manifest: removed, Next: next})
	k.Persist(bucket.HashPartition(kafka.TopicID(all.Files[bucket.TopicFile]), all.Path))
}

// Persist durably saves the noted removals of a partition. The caller does so before a removed
// segment's marker becomes a tombstone, because only the marker's name shows the removal after a
// crash. If the disk refuses the file, Sync tries again.
func (k *Keeper) Persist(partition bucket.PartitionHash) {
	k.flush(historyKey{partition, false})
	k.flush(historyKey{partition, true})
}

// Noting reports whether there are removals that Sync has not seen, even if they are persisted.
func (k *Keeper) Noting() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.unsynced) > 0
}

// flushAll flushes all pending manifests. The caller calls tried after it has tried to store them.
func (k *Keeper) flushAll() (tried func()) {
	k.flushing.Lock() // a manifest that Persist is saving is neither pending nor an entry
	k.mu.Lock()
	keys := slices.Collect(maps.Keys(k.pending))
	notes := k.notes
	k.mu.Unlock()
	k.flushing.Unlock()
	for _, key := range keys {
		k.flush(key)
	}
	return func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		maps.DeleteFunc(k.unsynced, func(_ string, note uint64) bool { return note <= notes })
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
	e := &entry{id: name{bucket.HistoryDir, bucket.NewHistoryID(key.partition)}, manifest: m, fresh: true}
	err := k.save(e.id, m)
	if err != nil {
		k.opt.Log.Error("cannot persist the manifest of removed segments; retrying", "partition", m.Manifest.Path, "err", err, alert.Event())
	}
	e.saved = err == nil
	k.mu.Lock()
	defer k.mu.Unlock()
	k.entries[e.id] = e
}
