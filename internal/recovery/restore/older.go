package restore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// localLog is a partition of an older state, compared with the log in the store. A nil *localLog
// stands for a partition that the directory does not have.
type localLog struct {
	topicID string
	first   uint64 // base offset of the first segment that is not evicted
	end     uint64 // the offset after the last record that agrees with the store's log
	// truncated is set if a leader election has since removed the records from end on.
	truncated bool
	// newer explains why the local log is not older than the store's log. It is empty if the local
	// log may be older.
	newer string
	// ahead is set if the local log has every record of the store's log.
	ahead bool
	// lostFiles is set if an operator has removed files from the directory.
	lostFiles bool
	// removed has the names of the oldest segments that an operator has removed, in descending order. Their
	// markers remain, so they do not count as lost.
	removed []string
	// unknownTopicID is set if the store does not have the topic's id.
	unknownTopicID bool
	// sealed is the offset after the last one that Iggy is known to have had in a sealed segment.
	sealed uint64
}

func (r kafkaRules) compareLocal(l *catalog.Reader) (*localLog, error) {
	active, ok := r.local[l.Name]
	if !ok {
		return nil, nil
	}
	starts, err := seed.LocalStarts(r.Root, l.Name)
	if err != nil {
		return nil, err
	}
	dir, err := linux.Open(r.Root, l.Name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	// Without these files the topic and the epochs are unknown.
	metadata, errMetadata := backing.ReadOptional(r.Root, l.Name+"/"+bucket.TopicFile)
	epochs, errEpochs := backing.ReadOptional(r.Root, l.Name+"/"+bucket.LeaderEpochFile)
	if err := errors.Join(errMetadata, errEpochs); err != nil {
		return nil, err
	}
	local := &localLog{
		topicID: kafka.TopicID(metadata), first: slices.Min(append(starts, active)),
		end: active, unknownTopicID: l.TopicID == "",
	}
	if local.otherTopic(l.Log) {
		local.ahead = l.End() <= active
		return local, nil
	}
	local.lostFiles, local.removed, err = findLostFiles(dir, l.Log, epochs)
	if err != nil {
		return nil, err
	}
	diverges, newer := l.Kafka().DivergesAt(epochs)
	if l.End() > active || diverges != catalog.Unbounded || local.lostFiles || len(local.removed) > 0 {
		local.end, _, err = endOf(dir, active, segment.Kafka)
		if err != nil {
			return nil, err
		}
	}
	if newer && diverges < l.End() {
		local.newer = "it has a later leader epoch than the store"
	} else if !newer && diverges < local.end {
		local.end = diverges
		local.truncated = true
	}
	if len(local.removed) > 0 && local.end <= l.End() { // the store's log replaces the directory without a loss
		local.lostFiles = true
		local.removed = nil
	}
	local.ahead = l.End() <= local.end && !local.lostFiles
	return local, nil
}

// findLostFiles reports whether a partition's directory lacks files that the broker has not deleted,
// apart from the segments that it returns for [localLog.removed].
func findLostFiles(dir int, l *catalog.Log, epochFile []byte) (lost bool, removed []string, err error) {
	names, err := linux.Names(dir)
	if err != nil {
		return false, nil, err
	}
	removed, firstLeft := removedOldest(dir, names)
	if l.Compacted && mayBeCleanedSince(dir, removed, firstLeft) { // the tombstones of their keys may be gone
		return true, nil, nil
	}
	names = append(names, removed...)

	first := catalog.Unbounded
	for _, name := range names {
		name, visible := backing.Visible(name)
		start, suffix, _ := segment.ParseBaseOffset(name)
		if visible && strings.HasPrefix(suffix, bucket.LogSuffix) { // also during the cleaner's swap
			first = min(first, start)
		}
	}

	// Retention also trims the leader epochs. Only a mount records a removal in the state.
	epochs, _ := kafka.ParseEpochs(epochFile)
	lacksFirst := len(epochs) > 0 && max(l.Start, epochs[0].Start) < first
	state, _ := backing.ReadPartition(dir)
	isUnexplained := state.RemovedManually && len(removed) == 0
	return isUnexplained || lacksFirst || len(backing.Holes(nil, l.Name, names)) > 0, removed, nil
}

// endOf returns the offset after the last complete batch of a segment, and that batch's timestamp.
func endOf(dir int, start uint64, format segment.Format) (end uint64, last int64, err error) {
	fd, err := linux.Open(dir, backing.SegmentName(start), unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, 0, err
	}
	f := os.NewFile(uintptr(fd), backing.SegmentName(start))
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0, 0, err
	}
	end = start
	_, err = segment.Walk(f, info.Size(), start, format, func(b segment.Batch) error {
		end = b.Last + 1
		last = b.MaxTimestamp
		return nil
	})
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		return 0, 0, failed
	}
	return end, last, nil // the segment of a snapshot may end in a torn batch, which the broker truncates as well
}

func (local *localLog) otherTopic(l *catalog.Log) bool {
	return local.topicID != "" && l.TopicID != "" && local.topicID != l.TopicID
}

// covers reports whether a loss in the store is harmless, because the local directory is kept and
// is not affected by it.
func (local *localLog) covers(f catalog.Finding) bool {
	if local == nil || !local.ahead {
		return false
	}
	gapIsLocal := f.Kind == catalog.Gap && f.To < local.end
	topicUnverified := f.Kind == catalog.WrongTopic && local.unknownTopicID
	return gapIsLocal || topicUnverified
}

// hasMissing reports whether the local directory has records that fall into a gap in the store.
// Replacing the directory would lose their only copy.
func (local *localLog) hasMissing(l *catalog.Reader) bool {
	return local != nil && !local.otherTopic(l.Log) && slices.ContainsFunc(l.Findings(), func(f catalog.Finding) bool {
		return f.Kind == catalog.Gap && f.From < local.end && f.To >= local.first
	})
}

// stays reports whether the directory is kept instead of the store's log.
func (local *localLog) stays(l *catalog.Log) bool {
	if local == nil {
		return false
	}
	hasMore := local.newer != "" || local.end > l.End()
	return hasMore || (local.end == l.End() && !local.lostFiles)
}

// keep records in the journal that the local partition is kept. Records that have since been
// deleted stay deleted.
func (local *localLog) keep(j *journal, l *catalog.Reader) {
	j.Findings = slices.DeleteFunc(j.Findings, func(f catalog.Finding) bool {
		return f.Partition == l.Name && (f.Kind == catalog.UnknownStart || f.Kind == catalog.WrongTopic)
	})
	leftOut := func(from uint64, format string, args ...any) {
		f := catalog.PartitionFinding(catalog.LeftOut, l.Name, "the partition directory is left unchanged: "+format, args...)
		f.From = from
		j.Partial = true
		j.Findings = append(j.Findings, f)
	}
	switch {
	case local.otherTopic(l.Log):
		leftOut(0, "it has the topic id %s, but the store has %s. To restore the store's "+
			"topic, remove the partition directory and run this command again", local.topicID, l.TopicID)
		return
	case local.lostFiles:
		j.Partial = true
		j.Findings = append(j.Findings, catalog.PartitionFinding(catalog.RemovedFiles, l.Name, "files were removed from the partition directory, but it is left "+
			"unchanged because it is newer than the store's log, which ends before offset %d. To restore that log instead, move the directory elsewhere and run this command again", l.End()))
	case local.hasMissing(l):
		leftOut(local.end, "it has the only copy of records that the store lacks. The store's records from offset %d on are not restored", local.end)
	case local.newer != "":
		leftOut(local.end, "%s", local.newer)
	case local.truncated:
		leftOut(local.end, "a later leader has truncated the log at offset %d, and the store has none of the new records. Make another replica the leader", local.end)
	case local.end < local.sealed:
		j.Findings = append(j.Findings, catalog.Finding{Kind: catalog.NotUploaded, Partition: l.Name, From: local.end, To: catalog.Unbounded,
			Text: fmt.Sprintf("offsets %d to %d at least were not uploaded, and are not in this older state", local.end, local.sealed-1)})
	}
	if start, known := l.Kafka().StartOffset(); known && l.Start > 0 && local.newer == "" {
		j.Starts[l.Name] = start
	}
}
