package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"sort"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload"
	"github.com/tierfs/tierfs/upload/loop"
)

// Tiered is the [Volume] of a mount. Only the first three fields are required.
type Tiered struct {
	Volume *volume.Volume
	Root   int    // a descriptor of the backing directory
	Prefix string // the store's key prefix

	// Manifests writes the volume's manifests. Without it, all uploaded segments count as listed.
	Manifests *upload.Manifests
	// ManifestTimeout is how long a round waits for Manifests.
	ManifestTimeout time.Duration
	// Paused reports whether the operator has paused uploads.
	Paused func() bool
	// Off reports whether the settings turn tiering off for a topic.
	Off func(topic string) bool
	// KeepsHistory reports whether a topic has a history.
	KeepsHistory func(topic string) bool
	// Flush implements [File.Flush] for the file at a path below the mount point. It is nil without
	// the write-back cache.
	Flush func(ctx context.Context, path string, inode uint64, wait bool) error

	unlisted bool              // the stored manifests may lack uploaded segments
	cluster  string            // in the last result of Identity
	starts   layout.Checkpoint // the last intact checkpoint of the log start offsets
}

// Identity implements [Volume].
func (t *Tiered) Identity() (Identity, error) {
	switch broker := t.Volume.Table.Broker(); {
	case broker == nil:
		return Identity{}, ErrNotReady
	case broker.Kind() != layout.Kafka:
		return Identity{}, fmt.Errorf("%w, and this volume has the layout %s", ErrNotKafka, broker.Kind())
	case t.Volume.Scanner.Remaining() > 0:
		return Identity{}, ErrNotReady
	}
	meta := t.Volume.Identity()
	t.cluster = meta.Cluster
	v := t.Volume.Owner.Identity()
	switch {
	case meta.Cluster != "":
		return Identity{Prefix: t.Prefix, Name: v.Name, ID: v.ID, Clone: t.Volume.Owner.IsClone(), Cluster: meta.Cluster, Node: meta.Node}, nil
	case len(t.Volume.Table.Partitions()) == 0:
		return Identity{}, ErrNotReady
	case errors.Is(meta.Damage, fs.ErrNotExist):
		return Identity{}, fmt.Errorf("%s is missing, and Kafka will not start without it; stop the broker, and see docs/repair.md#removed-files", bucket.MetaFile)
	case meta.Damage != nil:
		return Identity{}, meta.Damage
	}
	return Identity{}, fmt.Errorf("%s has no cluster.id, which the backup needs", bucket.MetaFile)
}

// Prepare implements [Volume].
func (t *Tiered) Prepare(ctx context.Context) error {
	if t.Paused != nil && t.Paused() {
		return loop.ErrPaused
	}
	if err := t.Volume.Owner.Err(); err != nil || t.Manifests == nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, t.ManifestTimeout)
	defer cancel()
	if err := t.Volume.Resume(ctx); err != nil {
		return err
	}
	if t.Volume.Identity().Cluster != t.cluster { // only the stored manifest had the intact id
		return fmt.Errorf("the cluster id in %s has changed", bucket.MetaFile)
	}
	t.unlisted = !t.Manifests.Sync(ctx)
	return nil
}

// CheckOwner implements [Volume].
func (t *Tiered) CheckOwner(ctx context.Context) error { return t.Volume.Owner.Check(ctx) }

// SetHasTails implements [Volume].
func (t *Tiered) SetHasTails(has bool) error {
	step := "tails:clear"
	if has {
		step = "tails:set"
	}
	return t.Volume.Seeder.Attached().Step(step, func() error { return backing.SetHasTails(t.Volume.Disk.State, has) })
}

// Logs implements [Volume].
func (t *Tiered) Logs() ([]Log, error) {
	// This comes first, because the broker writes the file after its last checkpoint. An error proves nothing.
	shutDown, _ := linux.Exists(t.Root, kafka.CleanShutdownFile)
	watermarks, err := t.Volume.Disk.Checkpoint(bucket.WatermarkFile)
	if err != nil {
		return nil, err
	}
	// A damaged checkpoint must not stop the backup. An earlier one can only keep more records.
	if starts, _ := t.Volume.Disk.Checkpoint(bucket.LogStartFile); starts.Offsets != nil {
		t.starts = starts
	}
	broker := t.Volume.Table.Broker()
	cleaned, _ := t.Volume.Disk.Checkpoint(broker.CompactedFile()) // if it is unreadable, the cleaner cannot run
	removed := t.Volume.Deleted.RemovedManually()
	var logs []Log
	for _, p := range t.Volume.Table.Partitions() {
		l := Log{Name: p.Path()}
		l.RemovedManually = removed[l.Name]
		name, excluded := broker.Classify(l.Name)
		if excluded != "" || broker.Moving(l.Name) {
			continue
		}
		l.Off = t.isOff(name.Topic, p)
		if !l.Off {
			l.Lineage, l.Err = t.Lineage(l.Name)
			created := p.Created()
			var checkpointed bool
			l.Watermark, checkpointed = watermarks.Offset(name, created)
			l.Final = shutDown && checkpointed
			l.Start, _ = t.starts.Offset(name, created)
			l.Cleaned, _ = cleaned.Offset(name, created)
			l.Compacted = p.Compacted()
			l.Err = cmp.Or(l.Err, t.addSegments(&l, p))
		}
		// These checks come last. The files may have been those of a directory that has taken the
		// name, or what remains of a replica that counts as removed.
		if p.Path() == l.Name && p.Reason() != status.ReasonRemovedManually {
			logs = append(logs, l)
		}
	}
	return t.addUnstored(logs), nil
}

// RemovedLogs implements [Deletions.Logs].
func (t *Tiered) RemovedLogs() (logs []Log) {
	for p, name := range t.Volume.RemovedReplicas() {
		all, incomplete := p.SegmentsInSwap()
		lineage, err := t.Lineage(p.Path())
		if err != nil || len(all) == 0 { // the broker is deleting the files
			continue
		}

		l := Log{Name: name, Lineage: lineage, Compacted: p.Compacted(), Cleaned: max(p.CleanedBelow(), incomplete)}
		for _, s := range all {
			// The final manifest lacks an upload that has ended since. Such a segment is still local.
			evicted := s.State != volume.Local && s.State != volume.Uploaded
			open := func(ctx context.Context) (File, error) { return t.open(ctx, p, s) }
			l.Segments = append(l.Segments, Segment{Base: s.Start, Uploaded: evicted, Open: open})
		}
		logs = append(logs, l)
	}
	return logs
}

var errUnstored = errors.New("the replica was removed, and its final manifest is not stored yet")

// addUnstored adds the removed replicas whose final manifests the store may lack. Their entries in the
// index stay unchanged, like those of any log with an error.
func (t *Tiered) addUnstored(logs []Log) []Log {
	unstored := t.Volume.Deleted.Unstored()
	for _, l := range logs {
		delete(unstored, l.Name)
	}
	for name := range unstored {
		logs = append(logs, Log{Name: name, Err: errUnstored})
	}
	return logs
}

// addSegments completes a log from its partition's segments.
func (t *Tiered) addSegments(l *Log, p *volume.Partition) error {
	if p.Reason() == status.ReasonHiddenFile {
		return errors.New(status.ReasonHiddenFile)
	}
	named, incomplete := p.SegmentsInSwap()
	unlinked := p.OpenButUnlinked()
	all, firstUnlinked := withUnlinked(named, unlinked)
	if len(all) == 0 {
		return nil
	}

	active := all[len(all)-1].Start
	l.First = all[0].Start
	if len(named) > 0 {
		l.First = min(l.First, p.FirstOffset())
	}
	l.Unverified = unverified(l.First, all, l.Compacted)
	if l.Compacted {
		l.Skipped = unverified(l.First, all, false)
	}
	l.Start = max(l.Start, l.First)
	lowest := l.Start
	if t.KeepsHistory != nil && t.KeepsHistory(p.Name().Topic) && !t.Volume.Owner.IsClone() {
		l.KeepsHistory = true
		lowest = l.First
		t.addRemoved(l, p)
		// The history must not take the cleaner's output for the original records.
		l.Cleaned = max(l.Cleaned, t.Volume.Removals.ReplacedBelow(p))
	}
	l.Cleaned = min(max(l.Cleaned, incomplete), active)
	if t.Manifests != nil {
		var known bool
		l.Uploaded, known = t.Manifests.Listed(p)
		l.Unlisted = !known
		l.Outdated = l.Compacted && (!known || t.unlisted || t.Manifests.IsPostponed(p))
	} else if rest := p.NotUploaded(); len(rest) > 0 {
		l.Uploaded = rest[0].Start
	}
	l.Uploaded = max(min(l.Uploaded, active, firstUnlinked), lowest)
	// Only a manifest says which uploads belong to a compacted log.
	findable := !t.unlisted && !l.Compacted
	first := sort.Search(len(all), func(i int) bool { return all[i].Start > l.Uploaded }) - 1
	for _, s := range all[max(first, 0):] {
		local := s.State == volume.Local || s.State == volume.Uploaded
		l.Segments = append(l.Segments, Segment{
			Base: s.Start, Uploaded: !local || (s.State == volume.Uploaded && findable),
			Unlinked: slices.ContainsFunc(unlinked, func(other volume.Segment) bool { return other.File == s.File }),
			Open:     func(ctx context.Context) (File, error) { return t.open(ctx, p, s) },
			Queued:   func() bool { return !l.Compacted && s.Start < firstUnlinked && s.Next <= l.Watermark && t.queued(s) },
		})
	}
	if l.Compacted {
		l.addMissing(p.MissingStarts())
	}
	return nil
}

// addMissing inserts the uploaded segments that an operator has removed from between the others. A
// piece of the preceding segment would otherwise claim their offsets, as if the log cleaner had
// removed the records.
func (l *Log) addMissing(starts []uint64) {
	gone := func(context.Context) (File, error) { return nil, fs.ErrNotExist }
	for _, start := range starts {
		i := l.segmentOf(start)
		if i >= 0 && i+1 < len(l.Segments) && l.Segments[i].Base != start {
			l.Segments = slices.Insert(l.Segments, i+1, Segment{Base: start, Uploaded: true, Open: gone})
		}
	}
}

// withUnlinked returns the segments that the broker uses, and the lowest base offset of those that have lost
// their name, or the maximum. No upload will have their records, so they stay in the tail.
func withUnlinked(named, unlinked []volume.Segment) (all []volume.Segment, first uint64) {
	first = math.MaxUint64
	if len(unlinked) == 0 {
		return named, first
	}
	for _, s := range unlinked {
		first = min(first, s.Start)
	}

	// If another file has taken a name, the broker still uses the unlinked one.
	all = slices.Concat(unlinked, named)
	slices.SortStableFunc(all, func(a, b volume.Segment) int { return cmp.Compare(a.Start, b.Start) })
	all = slices.CompactFunc(all, func(a, b volume.Segment) bool { return a.Start == b.Start })

	for i := range all {
		all[i].Active = i+1 == len(all)
		if !all[i].Active {
			all[i].Next = all[i+1].Start
		}
	}
	return all, first
}

// unverified returns [Log.Unverified]. In a compacted log, the log cleaner explains missing offsets.
func unverified(first uint64, all []volume.Segment, compacted bool) (ranges []Range) {
	// The first segments are missing, and a later one that had no upload may have been removed with them.
	if first < all[0].Start && !compacted {
		ranges = append(ranges, Range{From: first, Next: all[0].Start})
	}

	for _, s := range all {
		r := Range{From: s.Start, Next: s.Next}
		if s.Active {
			r.Next = math.MaxUint64
		}
		switch {
		case volume.IsKept(s.File): // the operator has given up the original records
			continue
		case s.Anomaly() == status.ReasonUnverified:
		case compacted:
			continue
		case s.Empty:
			r.Emptied = true
		case s.CountsAsUploaded():
			r.From = s.Record.End + 1
		}
		if r.From < r.Next {
			ranges = append(ranges, r)
		}
	}
	return ranges
}

// addRemoved sets l.Removed.
func (t *Tiered) addRemoved(l *Log, p *volume.Partition) {
	for _, s := range t.Volume.Removals.Recent.Of(p) {
		one := RemovedSegment{Segment: Segment{Base: s.Start, Uploaded: s.Uploaded}, Next: s.Next, Cleaned: s.Cleaned}
		if s.Original {
			one.Open = func(ctx context.Context) (File, error) { return t.openRemoved(ctx, p, s) }
		}
		l.Removed = append(l.Removed, one)
	}
}

// Lineage implements [Volume].
func (t *Tiered) Lineage(name string) (h Lineage, err error) {
	dir, err := linux.Open(t.Root, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return h, err
	}
	defer unix.Close(dir)
	files, err := t.Volume.Table.LogFiles(dir)
	h.TopicID = kafka.TopicID(files[bucket.TopicFile])
	if err != nil || len(files[bucket.LeaderEpochFile]) == 0 {
		return h, err
	}
	h.Epochs, err = kafka.ParseEpochs(files[bucket.LeaderEpochFile])
	if err != nil {
		return h, fmt.Errorf("%s: %w", bucket.LeaderEpochFile, err)
	}
	return h, nil
}
