package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
)

// Checkpointed implements [Points.Checkpointed].
func (t *Tiered) Checkpointed() time.Time { return linux.ModTime(t.Root, bucket.WatermarkFile) }

// abandonedAfter is the age from which the broker no longer seems to maintain its list of high
// watermarks. The default of replica.high.watermark.checkpoint.interval.ms is 5 seconds.
const abandonedAfter = 30 * time.Second

var errOldList = errors.New(bucket.WatermarkFile + " is missing, empty or older than the records; a running broker writes it within seconds")

// Watermarks implements [Volume].
func (t *Tiered) Watermarks() (map[string]uint64, error) {
	broker := t.Volume.Table.Broker()
	if broker == nil || broker.Kind() != layout.Kafka {
		return nil, nil
	}
	c, err := t.Volume.Disk.Checkpoint(bucket.WatermarkFile)
	if err != nil {
		return nil, err
	}

	current := map[string]*volume.Partition{}
	var arriving []layout.Partition
	for _, p := range t.Volume.Table.Partitions() {
		path := p.Path()
		name, excluded := broker.Classify(path)
		switch {
		case broker.Moving(path):
			arriving = append(arriving, name)
		case excluded == "":
			current[path] = p
		}
	}

	abandoned := time.Since(c.Written) > abandonedAfter
	if c.Offsets == nil || abandoned {
		err = t.checkNothingIsNewer(c, current)
	}
	if err != nil {
		return nil, err
	}

	watermarks := make(map[string]uint64, len(c.Offsets))
	for name, offset := range c.Offsets {
		path := name.Topic + "-" + name.Number
		_, excluded := broker.Classify(path)
		p := current[path]
		inOtherDirectory := p == nil && isAmong(name, arriving)
		outdated := abandoned && t.isOutdated(c, name, p)
		if excluded == "" && !t.isOff(name.Topic, p) && !inOtherDirectory && !outdated {
			watermarks[path] = offset
		}
	}
	return watermarks, nil
}

// isAmong reports whether a partition is one of those that the broker copies from another of its log
// directories. Kafka lists such a copy too, and may have truncated the topic in its directory's name.
func isAmong(p layout.Partition, arriving []layout.Partition) bool {
	const longName = 200
	return slices.ContainsFunc(arriving, func(a layout.Partition) bool {
		truncated := len(a.Topic) >= longName && strings.HasPrefix(p.Topic, a.Topic)
		return a.Number == p.Number && (a.Topic == p.Topic || truncated)
	})
}

// isOutdated reports whether an entry is of a partition that has been deleted, moved or created again.
// ReplicaManager.checkpointHighWatermarks skips a log directory without partitions, so the entry of the
// last one stays for good. p is the partition at the path, or nil.
func (t *Tiered) isOutdated(c layout.Checkpoint, name layout.Partition, p *volume.Partition) bool {
	if p != nil {
		return p.Reason() == status.ReasonRemovedManually || !c.Reaches(name, p.Created(), 1)
	}

	var st unix.Stat_t
	err := linux.Stat(t.Root, name.Topic+"-"+name.Number, &st)
	return errors.Is(err, fs.ErrNotExist) || c.Offsets[name] == 0
}

// isOff reports whether a rule excludes a topic from the backup. p is its partition, or nil.
func (t *Tiered) isOff(topic string, p *volume.Partition) bool {
	ended := p != nil && p.Reason() == status.ReasonTieringOff
	return ended || (t.Off != nil && t.Off(topic))
}

// checkNothingIsNewer fails if a list that the broker does not maintain may lack committed records. That
// is the case if a partition has local records that were written well after the list, or that belong to a
// later directory. A broker that has no partitions has no list either, but may have prepared directories.
func (t *Tiered) checkNothingIsNewer(c layout.Checkpoint, current map[string]*volume.Partition) error {
	attached := t.Volume.Seeder.Attached().Dirs()
	for path, p := range current {
		dir, isAttached := attached[path]
		_, listed := c.Offsets[p.Name()]
		unassigned := (isAttached && !dir.Opened) || (c.Offsets != nil && !listed)
		if unassigned || t.isOff(p.Name().Topic, p) {
			continue
		}

		written := lastWrite(p)
		if written.IsZero() {
			continue
		}
		if c.Offsets == nil || written.Sub(c.Written) > abandonedAfter || p.Created().After(c.Written) {
			return fmt.Errorf("%s: %w", path, errOldList)
		}
	}
	return nil
}

// lastWrite returns when a partition's newest segment with data and without an upload was written, or zero.
func lastWrite(p *volume.Partition) time.Time {
	for _, s := range slices.Backward(p.NotUploaded()) {
		use, _ := s.File.Usage() // it fails if the broker has deleted the segment
		if use.Size > 0 {
			return use.Modified
		}
	}
	return time.Time{}
}
