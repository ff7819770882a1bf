package volume

import (
	"context"
	"errors"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/history"
	"github.com/tierfs/tierfs/internal/volume/manifest"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/alert"
)

// Only the stored manifests show what was removed while the directory was unmounted: they name an
// upload of which the scan has found neither a segment nor a tombstone. The comparison uses the
// scan's results and not the segment table, because the broker may have recreated a log since.

// parallelManifests is the number of stored manifests that are compared at the same time.
const parallelManifests = 16

// Resume reads the manifests that the previous daemon has stored, and treats what the disk has lost
// since as a manual removal. Until it has succeeded once, the caller must replace no manifest and
// no tail index, and sweep no orphan. A volume with the backup deletes nothing. The scan must be complete.
func (v *Volume) Resume(ctx context.Context) error {
	select {
	case _, pending := <-v.resuming:
		if !pending {
			return nil
		}
	case <-ctx.Done():
		return ctx.Err()
	}

	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	var stored *bucket.VolumeManifest
	err := v.deletedTopics.skipIfRefused(ctx, func() (err error) {
		stored, err = v.manifests.Resume(ctx)
		return err
	})
	if stored != nil && stored.Layout == layout.Kafka {
		v.Table.inheritFiles(stored)
		err = v.deletedTopics.findRemoved(ctx, stored, v.HasBackup())
	}
	if err != nil {
		v.resuming <- struct{}{}
		return err
	}

	v.Scanner.found = nil
	v.deletedTopics.compared = nil
	v.releaseUploads()
	close(v.resuming)
	return nil
}

// foundLog identifies the directories of one log.
type foundLog struct {
	name layout.Partition
	// topicID is set for a directory that the broker has renamed, such as a stray, because it may
	// belong to an earlier topic of that name.
	topicID string
}

// baseOffsets returns the base offsets of a directory's segments, also of those that the broker has
// renamed. Any other name, such as N.log.gz, means that the segment has left the log.
func baseOffsets(files map[string]*backingNames) (starts []uint64) {
	brokers := []string{bucket.LogSuffix, bucket.LogSuffix + history.DeletedSuffix, cleanedSuffix, bucket.LogSuffix + ".swap"}
	for file, n := range files {
		start, suffix, _ := segment.ParseBaseOffset(file)
		if slices.Contains(brokers, suffix) && (n.local || n.remote) {
			starts = append(starts, start)
		}
	}
	slices.Sort(starts)
	return starts
}

// noteFound records the base offsets of a directory for [Volume.Resume].
func (s *dirScan) noteFound(d Dir, path string, starts []uint64) {
	key := foundLog{name: kafkaPartition(path)}
	if key.name.Topic == "" {
		return
	}
	if hasSuffix(path, key.name) {
		var files manifest.LogFiles
		_, _ = files.Read(d.FD) // without an id, the directory counts for any topic
		key.topicID = files.TopicID()
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.found[key] = append(s.found[key], starts...)
}

// foundOf returns the sorted base offsets that the disk has of a stored log.
func (s *Scanner) foundOf(name layout.Partition, log bucket.LogState) []uint64 {
	renamed := foundLog{name, kafka.TopicID(log.Files[bucket.TopicFile])}
	starts := slices.Concat(s.found[foundLog{name: name}], s.found[renamed])
	slices.Sort(starts)
	return slices.Compact(starts)
}

// keepLeftovers durably adds the uploads to the history whose segments were removed without their
// markers. These markers become tombstones, which the next daemon would ascribe to the broker.
func (s *dirScan) keepLeftovers(d Dir, path string, starts []uint64) {
	for _, l := range s.leftovers {
		_, renamed := slices.BinarySearch(starts, l.rec.Start)
		if renamed || s.tombstoned[keyOf(l.rec)] || !l.belongsTo(d, l.rec.Start) {
			continue
		}

		s.removals.keepUpload(s.table.ensurePartition(d, path), d, l.rec)
	}
}

// kafkaPartition returns the partition of a directory, whatever suffix the broker has given it.
func kafkaPartition(path string) layout.Partition {
	kafka, _ := layout.Find(layout.Kafka, 0) // fails only for an unknown kind
	name, _ := kafka.Classify(path)
	return name
}

// hasSuffix reports whether a partition's directory is a future replica, a stray or deleted.
func hasSuffix(path string, name layout.Partition) bool { return path != name.Topic+"-"+name.Number }

// findRemoved compares all logs of the stored volume manifest with the scan.
func (dt *deletedTopics) findRemoved(ctx context.Context, stored *bucket.VolumeManifest, hasBackup bool) error {
	if err := dt.owner.CheckDeletion(ctx); err != nil {
		return err
	}
	info, err := dt.store.Head(ctx, dt.manifests.VolumeKey())
	if err != nil {
		return err
	}
	h := dt.disk.Housekeeping.Read()
	ofThisDisk := info.Modified.After(h.Taken) && info.Modified.After(h.Restored)
	if !ofThisDisk || dt.owner.IsClone() {
		return nil
	}

	incarnations := map[string]string{}
	for inc, path := range stored.Partitions {
		incarnations[path] = inc
	}
	partitions := map[string]*Partition{}
	for _, p := range dt.table.Partitions() {
		partitions[p.Path()] = p
	}

	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelManifests)
	done := make(chan string, len(stored.Logs))
	for path, log := range stored.Logs {
		name := kafkaPartition(path)
		intact := hasAll(dt.table.scanner.foundOf(name, log), log) && !isOtherTopic(partitions[path], log)
		if hasSuffix(path, name) || dt.compared[path] || (intact && !dt.table.scanner.rewritten[path]) {
			continue
		}
		g.Go(func() error {
			err := dt.skipIfRefused(ctx, func() error { return dt.compareLog(ctx, stored, path, incarnations[path], hasBackup) })
			if err == nil {
				done <- path
			}
			return err
		})
	}

	err = g.Wait()
	close(done)
	for path := range done {
		dt.compared[path] = true
	}
	return err
}

// hasAll reports whether the base offsets found are as many as a stored log had, which spares an
// ordinary restart the partition's manifest.
func hasAll(found []uint64, log bucket.LogState) bool {
	first, hasFirst := slices.BinarySearch(found, log.Start)
	last, hasLast := slices.BinarySearch(found, log.Active)
	return hasFirst && hasLast && last-first+1 == log.Segments
}

// isOtherTopic reports whether a partition, which may be nil, has another topic id than a stored log.
func isOtherTopic(p *Partition, log bucket.LogState) bool {
	return p != nil && p.TopicID() != "" && p.TopicID() != kafka.TopicID(log.Files[bucket.TopicFile])
}

// skipIfRefused calls read. It reports and drops the error for an object that a working store refuses,
// because one object must not stop the backup. A single refusal may be due to a credential that has
// just been replaced, so only the second one counts.
func (dt *deletedTopics) skipIfRefused(ctx context.Context, read func() error) (err error) {
	for range 2 {
		err = read()
		if err == nil || objstore.Retryable(err) || errors.Is(err, codec.ErrKey) || ctx.Err() != nil {
			return err
		}
		if err := dt.owner.CheckDeletion(ctx); err != nil {
			return err
		}
	}

	dt.log.Warn("cannot compare the disk with a stored manifest; files that were removed while it was unmounted are not kept", "err", err, alert.Event())
	return nil
}

// compareLog finds the missing segments of a stored log. With the backup, it also keeps the whole log if the
// disk has lost any of it. A log without uploads has no incarnation.
func (dt *deletedTopics) compareLog(ctx context.Context, stored *bucket.VolumeManifest, path, incarnation string, hasBackup bool) error {
	log := stored.Logs[path]
	m := &bucket.Manifest{Layout: layout.Kafka, Next: log.Start, Compacted: log.Compacted}
	if inc, err := marker.ParseIncarnation(incarnation); err == nil {
		m, err = manifest.Read[bucket.Manifest](ctx, dt.store, dt.manifests.Key(inc))
		if m == nil {
			return err
		}
	}

	name := kafkaPartition(path)
	found := dt.table.scanner.foundOf(name, log)
	lost, err := dt.lostUploads(ctx, m, found)
	if err != nil {
		return err
	}
	p, exists := dt.table.PartitionOf(path)
	otherTopic := isOtherTopic(p, log)
	lostTail := len(m.Records) == 0 && (len(found) == 0 || otherTopic)
	onlyCleaned := len(lost) == 0 && !lostTail && m.Compacted && dt.table.scanner.rewritten[path]
	if kafka.TopicID(log.Files[bucket.TopicFile]) == "" || (len(lost) == 0 && !lostTail && !onlyCleaned) {
		return nil
	}

	// The manifest of a compacted partition may be an earlier one, with outdated leader epochs.
	files := map[string][]byte{}
	maps.Copy(files, m.Files)
	maps.Copy(files, log.Files)
	m.Files = files
	m.Path = path
	loss := history.Loss{
		Name: name, Cluster: kafka.ParseMeta(stored.Files[bucket.MetaFile])["cluster.id"],
		Manifest: *m, Start: log.Start, Segments: lost, Described: stored.Written,
	}
	loss.LogStarts.Offsets, _ = layout.ParseCheckpoint(stored.Files[bucket.LogStartFile]) // an invalid one has none
	loss.Watermarks.Offsets, _ = layout.ParseCheckpoint(stored.Files[bucket.WatermarkFile])

	// A broker that runs without tierfs leaves no tombstones either, but its checkpoints show its work.
	remains := exists && !otherTopic && (len(found) > 0 || len(p.Segments()) == 0)
	switch {
	case otherTopic, !exists && dt.isUnassigned(name):
		loss.Cause = history.BrokerRemovedReplica
	case onlyCleaned, remains && len(lost) > 0 && dt.brokerRemoved(p, m, lost[len(lost)-1]):
		loss.Cause = history.BrokerRemovedSegments
	}

	hasLostFiles := remains && loss.Cause == history.ByOperator
	if hasLostFiles {
		if err := dt.damage.addUnmarked(p, m, lost); err != nil {
			return err
		}
	}
	if !hasBackup {
		return nil
	}

	if !hasLostFiles || !dt.keeps(p) {
		p = nil
	}
	dt.keep(loss, p)
	return nil
}

// isUnassigned reports whether the broker's checkpoint has other partitions, but not this one.
func (dt *deletedTopics) isUnassigned(name layout.Partition) bool {
	watermarks, _ := dt.disk.Checkpoint(bucket.WatermarkFile) // an unreadable checkpoint shows nothing
	_, listed := watermarks.Offsets[name]
	return len(watermarks.Offsets) > 0 && !listed
}

// brokerRemoved reports whether retention or the log cleaner has passed a segment of m since.
func (dt *deletedTopics) brokerRemoved(p *Partition, m *bucket.Manifest, rec marker.Marker) bool {
	files, _ := p.logFiles() // as in isUnassigned
	epochs, _ := kafka.ParseEpochs(files[bucket.LeaderEpochFile])
	trimmed := len(epochs) > 0 && epochs[0].Start > rec.End

	cleaned := p.manifestSnapshot().Cleaner.Offset
	newPass := m.Cleaner == nil || cleaned > m.Cleaner.Offset
	return trimmed || (newPass && cleaned > rec.End)
}

// lostUploads returns the uploads of a manifest that had neither a tombstone nor a segment at one
// of the base offsets found.
func (dt *deletedTopics) lostUploads(ctx context.Context, m *bucket.Manifest, found []uint64) (bucket.Markers, error) {
	lost := slices.DeleteFunc(slices.Clone(m.Records), func(rec marker.Marker) bool {
		_, exists := slices.BinarySearch(found, rec.Start)
		return exists || dt.table.scanner.tombstoned[keyOf(rec)]
	})
	if len(lost) == 0 {
		return nil, nil
	}

	// After a crash, the manifest may be older than a deletion that is complete.
	last := lost[len(lost)-1]
	reg := m.Registry[last.Incarnation.String()]
	key := reg.Key(last, bucket.LogSuffix)
	if last.Shared() {
		key = bucket.Stem(reg.Stem(last)).Ref(last.RefID)
	}
	_, err := dt.store.Head(ctx, key)
	if objstore.IsUnreadable(err) {
		return nil, nil
	}
	return lost, err
}
