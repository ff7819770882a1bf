package restore

import (
	"errors"
	"io/fs"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// span is the range of offsets and timestamps of a local Iggy log.
type span struct {
	first uint64 // base offset of the first segment that is not evicted
	end   uint64 // the offset after the last message
	// since is the timestamp of the first message, and until is a timestamp from the last segment
	// that has messages. Both are 0 for an empty log.
	since, until int64
}

// compareLocal treats a local log as absent if it ends before the store's log begins. Its topic
// was recreated, or retention has deleted all of it.
func (b *iggyRules) compareLocal(l *catalog.Reader) (*localLog, error) {
	active, ok := b.local[l.Name]
	if !ok || tieredByIggy(l) {
		return nil, nil
	}
	s, err := b.spanOf(l.Name, active)
	if err != nil {
		return nil, err
	}
	local := &localLog{first: s.first, end: s.end, ahead: l.Next <= s.end, sealed: l.Watermark}
	// A log that looked empty may have had messages in the page cache. A new topic would have changed
	// the metadata.
	unflushed := b.order == 0 && l.Iggy.Listed != nil && l.Iggy.Listed.FirstTimestamp == 0 && l.Next <= active
	switch {
	case (s.until == 0 || s.until < l.Iggy.Since) && !b.keepsNewerMetadata() && !unflushed:
		return nil, nil
	case s.since > max(l.Iggy.Since, l.Until()) || (s.until == 0 && !local.ahead):
		local.newer = "its log began after the last message in the store"
		local.ahead = true
	}
	return local, nil
}

func (b *iggyRules) spanOf(name string, active uint64) (s span, err error) {
	err = inDir(b.Root, name, func(dir int) error {
		files, err := linux.Names(dir)
		if err != nil {
			return err
		}
		starts := []uint64{active}
		s.first = active
		for _, file := range files {
			visible, remote := backing.VisibleOfRemote(file)
			if start, ok := backing.SegmentBaseOffset(file); ok {
				starts = append(starts, start)
				s.first = min(s.first, start)
			} else if start, ok := backing.SegmentBaseOffset(visible); ok && remote {
				starts = append(starts, start)
			}
		}
		slices.Sort(starts)
		starts = slices.Compact(starts)
		s.end, s.until, err = endOf(dir, active, segment.Iggy)
		if err != nil {
			return err
		}
		if s.until == 0 && len(starts) > 1 {
			s.until, err = backing.IggyFirstTimestamp(dir, starts[len(starts)-2])
			if err != nil {
				return err
			}
		}
		s.since, err = backing.IggyFirstTimestamp(dir, starts[0])
		return err
	})
	return s, err
}

// deleted reports whether a local partition no longer exists in the store's newer metadata.
func (b *iggyRules) deleted(name string) bool {
	_, planned := b.journal.Planned[name]
	return b.writesMetadata() && !b.volume.Lists(name) && !planned && !slices.Contains(b.journal.Stopped, name)
}

// updateLocal removes the partitions that the server has deleted since the directory's snapshot was
// taken, and those whose replacement is set aside. A new topic with the same number would otherwise
// inherit them. It also updates the partitions that are kept.
func (b *iggyRules) updateLocal() error {
	aside := setAside(b.staging)
	for name, active := range b.local {
		var err error
		switch {
		case b.deleted(name) || aside[name] != "":
			err = backing.Discard(b.Root, b.staging, name)
		case b.keeps(name):
			err = inDir(b.Root, name, func(dir int) error {
				return b.updateKept(name, dir, b.journal.Starts[name], active)
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// updateKept removes the segments below the log start offset, and lowers the consumer offsets. The
// snapshot of a running server has the offsets of messages that were only in its memory.
func (b *iggyRules) updateKept(name string, dir int, start, active uint64) error {
	lowered, err := b.keptOffsets(name, dir, active)
	if err != nil {
		return err
	}
	if err := b.writeFiles(dir, nil, lowered); err != nil || start == 0 {
		return err
	}
	return removeBelow(dir, min(start, active))
}

// keeps reports whether a local partition stays in an older state that the restore updates.
func (b *iggyRules) keeps(name string) bool {
	_, replaced := b.journal.Planned[name]
	return b.Older && !replaced && !b.deleted(name) && !slices.Contains(b.journal.Stopped, name)
}

// keptOffsets is [iggyRules.lowerOffsets] for a local partition.
func (b *iggyRules) keptOffsets(name string, dir int, active uint64) (map[string][]byte, error) {
	end, _, err := endOf(dir, active, segment.Iggy)
	if err != nil {
		return nil, err
	}
	files, err := iggy.PartitionFiles(dir)
	if err != nil {
		return nil, err
	}
	return b.lowerOffsets(name, files, end), nil
}

// removeBelow removes the files of the segments before the one that contains an offset, the oldest
// first. The offset may come from a replica with other segment boundaries.
func removeBelow(dir int, offset uint64) error {
	files, err := linux.Names(dir)
	if err != nil {
		return err
	}
	slices.Sort(files)
	var start uint64
	for _, file := range files {
		base, suffix, ok := segment.ParseBaseOffset(file)
		if ok && base <= offset && (suffix == bucket.LogSuffix || suffix == backing.RemoteSuffix) {
			start = base
		}
	}
	for _, file := range files {
		if base, _, ok := segment.ParseBaseOffset(strings.TrimPrefix(file, backing.StartPrefix)); ok && base < start {
			if err := linux.Unlink(dir, file, 0); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return durable.SyncDir(dir)
}
