package plant

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/layout"
)

// RecoveryFile is Kafka's checkpoint of recovery points, in the root. After a crash Kafka reads each partition from that offset on, and one that the
// file lacks from its first byte.
const RecoveryFile = "recovery-point-offset-checkpoint"

// AddRecoveryPoints adds those of the named directories to [RecoveryFile] that it lacks, and returns how many. Each gets the start of its first local
// segment: all before it are remote, and so were verified. No broker may run meanwhile.
//
// The new file is made in scratch, a directory of the same file system that the broker does not see.
func AddRecoveryPoints(root, scratch int, names []string) (added int, err error) {
	kafka, err := layout.Find(layout.Kafka, 0)
	if err != nil {
		return 0, err
	}
	points, err := readRecoveryPoints(root)
	if errors.Is(err, fs.ErrNotExist) { // Kafka makes it at each start, so somebody has removed it to have everything read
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
			points[partition] = slices.Min(starts)
			added++
		}
	}
	if added == 0 {
		return 0, nil
	}
	return added, source.ReplaceCheckpoint(root, scratch, RecoveryFile, Checkpoint(points))
}

// readRecoveryPoints also takes the empty file that Kafka has until its first checkpoint.
func readRecoveryPoints(root int) (map[layout.Partition]uint64, error) {
	content, err := durable.ReadFile(root, RecoveryFile, source.MaxCheckpoint)
	if err != nil || len(content) == 0 {
		return map[layout.Partition]uint64{}, err
	}
	return layout.ParseCheckpoint(content)
}

// LocalStarts returns the starts of the segments in a directory that are not remote.
func LocalStarts(root int, name string) (starts []uint64, err error) {
	dir, err := sys.Open(root, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	files, err := sys.Names(dir)
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		if start, ok := source.SegmentStart(file); ok {
			starts = append(starts, start)
		}
	}
	return starts, nil
}
