package seed

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// RecoveryFile is Kafka's checkpoint of recovery points, in the root of the log directory. After a
// crash, Kafka reads each partition from its recovery point on. It reads a partition without an
// entry from the first byte.
const RecoveryFile = "recovery-point-offset-checkpoint"

// AddRecoveryPoints adds an entry to [RecoveryFile] for each of the named directories that has
// none, and returns the number of new entries. The recovery point is the base offset of the first
// local segment, because all earlier segments are remote and have therefore been verified. In an
// attached directory it is the attached end: a log recovery that began earlier would rebuild the
// transaction indexes without the producer state. The broker must not be running.
//
// The new file is written in scratch, a directory on the same file system that the broker does not
// see.
func AddRecoveryPoints(root, scratch int, names []string) (added int, err error) {
	kafka, err := layout.Find(layout.Kafka, 0)
	if err != nil {
		return 0, err
	}
	points, err := readRecoveryPoints(root)
	// Kafka creates the file at each startup, so the operator has removed it to force a full log
	// recovery.
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("%s: %w", RecoveryFile, err)
	}
	for _, name := range names {
		partition, untiered := kafka.Classify(name)
		if _, known := points[partition]; known || untiered != "" {
			continue
		}
		starts, err := LocalStarts(root, name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return 0, err
		}
		if len(starts) > 0 {
			points[partition] = max(slices.Min(starts), min(attachedEnd(root, name), slices.Max(starts)))
			added++
		}
	}
	if added == 0 {
		return 0, nil
	}
	return added, backing.ReplaceCheckpoint(root, scratch, RecoveryFile, layout.FormatCheckpoint(points))
}

// attachedEnd returns the log end offset with which a directory was attached, or 0.
func attachedEnd(root int, name string) uint64 {
	dir, err := linux.Open(root, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0
	}
	defer unix.Close(dir)
	state, _ := backing.ReadPartition(dir) // an unreadable file must not affect the other partitions
	return state.Attach.End
}

// readRecoveryPoints parses [RecoveryFile]. It accepts the empty file that Kafka has until its
// first checkpoint.
func readRecoveryPoints(root int) (map[layout.Partition]uint64, error) {
	content, err := durable.ReadFile(root, RecoveryFile, backing.MaxCheckpoint)
	if err != nil || len(content) == 0 {
		return map[layout.Partition]uint64{}, err
	}
	return layout.ParseCheckpoint(content)
}

// LocalStarts returns the base offsets of the local segments in a directory.
func LocalStarts(root int, name string) (starts []uint64, err error) {
	dir, err := linux.Open(root, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	files, err := linux.Names(dir)
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		if start, ok := backing.SegmentBaseOffset(file); ok {
			starts = append(starts, start)
		}
	}
	return starts, nil
}
