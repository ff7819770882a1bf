package check

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
)

// unfence is the remedy for a fenced partition. Its arguments are the parent directory, the
// partition, the fenced directory, and a directory for the segments written since the fence.
//
// Only segment files move. The partition's directory has purge.gen, without which Iggy purges a
// topic that was ever purged again.
const unfence = "copy the messages sent since the fence to another topic if you need them: their offsets collide with the old ones. " +
	"Then stop the broker and, with tierfs mounted, run this in the mount point: " +
	"`cd %[1]s && mkdir %[4]s && mv %[2]s/*.log %[2]s/*.index %[4]s/ && mv %[3]s/* %[2]s/ && rmdir %[3]s`. " +
	"Check again before you start the broker. Never replace the directory %[2]s itself: the broker may then purge the partition"

// checkFenced reports a directory into which the broker has moved the segments of a partition. The
// directory's markers must have been read.
func (c *checker) checkFenced(l *dirScan) {
	if c.Rules == nil {
		return
	}
	partition, why := c.Rules.Classify(l.path)
	if why != layout.Fenced {
		return
	}
	name := path.Base(l.path)
	remedy := fmt.Sprintf(unfence, path.Dir(l.path), partition.Number,
		name, strings.Replace(name, ".fenced.", ".replaced.", 1))
	if from, to, ok := l.gap(); ok {
		remedy = fmt.Sprintf("offsets %d to %d are not in this directory, and the broker fences a log with a gap again: "+
			"put %s into it, or move the segments before the gap out of it. After that, %s", from, to, backing.SegmentName(from), remedy)
	}
	l.foundf(FencedPartition, l.path, remedy, "has the segments of partition %s, which the broker does not serve: it could not load them, or a restore has set them aside", partition.Number)
}

// gap returns the last range of offsets that is missing between an uploaded segment and the next
// segment of the directory.
func (l *dirScan) gap() (from, to uint64, ok bool) {
	starts := segmentStarts(l.files)
	for _, rec := range slices.Backward(l.markerFiles) {
		if i, found := slices.BinarySearch(starts, rec.Start); found && i+1 < len(starts) && starts[i+1] > rec.End+1 {
			return rec.End + 1, starts[i+1] - 1, true
		}
	}
	return 0, 0, false
}

// segmentStarts returns the base offsets of the local and remote segments, ascending.
func segmentStarts(files map[string]bool) (starts []uint64) {
	for name := range files {
		start, suffix, ok := segment.ParseBaseOffset(name)
		if ok && (suffix == bucket.LogSuffix || suffix == backing.RemoteSuffix) {
			starts = append(starts, start)
		}
	}
	slices.Sort(starts)
	return slices.Compact(starts)
}
