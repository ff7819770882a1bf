package check

import (
	"encoding/base64"
	"fmt"
	"path"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
)

// unfence is the remedy for a fenced partition. Its arguments are the partition's directory, the fenced
// directory, a directory for the current log, and the partition's initialization record. The server adopts
// the segments only without that record and without the current log's consensus state.
const unfence = "if other nodes have the partition, the server copies it from them, and you can then delete this directory through the mount. " +
	"Otherwise, copy the partition's current messages to another topic if you need them, because their offsets collide with these. " +
	"Then stop the server and, with tierfs mounted, run this in its data directory: " +
	"`mkdir -p %[3]s && find %[1]s -maxdepth 1 -regextype egrep -regex '.*/([0-9]{20}[.][a-z]+|prepares-.*|superblock.*|materialization.missing)' " +
	"-exec mv -t %[3]s {} + && mv %[2]s/* %[1]s/ && rmdir %[2]s && rm -f %[4]s`. " +
	"Check again before you start the server"

// checkFenced reports a directory into which the server or a restore has moved the segments of a partition.
func (c *checker) checkFenced(l *dirScan) {
	if c.Rules == nil {
		return
	}
	partition, why := c.Rules.Classify(l.path)
	if why != layout.Fenced {
		return
	}

	dir := iggy.PartitionDir(partition)
	fenced := path.Join(path.Dir(dir), path.Base(l.path))
	replaced := dir + ".replaced" + path.Ext(fenced)
	remedy := fmt.Sprintf(unfence, dir, fenced, replaced, iggy.InitializationRecord(partition))
	l.foundf(FencedPartition, l.path, remedy, "has the segments of partition %s, which the broker does not serve: it could not load them, or a restore has set them aside", partition.Number)
}

// closeGap is the remedy for a gap. Its arguments are the missing segment, and the content and the path of
// the anchor.
const closeGap = "a node of a cluster copies the partition from the others at its next startup. For a single server, put a copy of %s back. " +
	"The store keeps the object of a removed segment for retention.delete_grace, and that is such a copy unless it is compressed or encrypted. " +
	"If there is none, accept the loss of these offsets and keep all others: with tierfs mounted, run this in the server's data directory, " +
	"and restart the server: `echo %s | base64 -d > %s`"

// checkIggyGaps reports the offsets that are missing after an uploaded segment, unless an anchor makes
// that gap legal. The directory's markers must have been read.
func (c *checker) checkIggyGaps(l *dirScan, fd int) {
	if c.Rules == nil || c.Rules.Kind() != layout.Iggy {
		return
	}
	partition, why := c.Rules.Classify(l.path)
	if why != "" {
		return
	}

	starts := segmentStarts(l.files)
	for _, rec := range l.markerFiles {
		i, found := slices.BinarySearch(starts, rec.Start)
		if !found || i+1 == len(starts) || starts[i+1] <= rec.End+1 {
			continue
		}
		anchor := iggy.Anchor{Start: rec.Start, End: rec.End, Next: starts[i+1]}
		if anchor.IsIn(fd) {
			continue
		}

		content := base64.StdEncoding.EncodeToString(anchor.Encode())
		file := path.Join(iggy.PartitionDir(partition), iggy.AnchorName(anchor.Next))
		remedy := fmt.Sprintf(closeGap, backing.SegmentName(rec.End+1), content, file)
		l.foundf(OffsetGap, l.path, remedy, "lacks the offsets %d to %d, so the server refuses the whole partition at startup", rec.End+1, anchor.Next-1)
	}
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
