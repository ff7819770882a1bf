package catalog

import (
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// A new replica of a compacted log copies only the batches that the leader's log cleaner has left,
// and Kafka begins each leader epoch at the first of them. If the cleaner has left only the offsets
// 30 and 70, the epochs [0:0 1:20 2:50] become [1:30 2:70] in the copy. That means neither that
// records were deleted, nor that the replicas have diverged.

// divergence returns the first offset at which the logs of two replicas differ, or [Unbounded]. In a
// compacted log it disregards the epochs before the last one that both have: all of an epoch's records
// come from one leader, so the replicas had the same log up to there.
func divergence(a, b kafka.Epochs, compacted bool) uint64 {
	if compacted {
		a, b = sinceCommonEpoch(a, b)
	}
	return min(a.DivergesAt(b), Unbounded)
}

func sinceCommonEpoch(a, b kafka.Epochs) (kafka.Epochs, kafka.Epochs) {
	for i, e := range slices.Backward(a) {
		j := slices.IndexFunc(b, func(other kafka.Epoch) bool { return other.Epoch == e.Epoch })
		if j >= 0 {
			return a[i:], b[j:]
		}
	}
	return a, b
}

// markHintedSegments has [epochScanner.scanEpochs] read the first segment of each compacted replica
// whose manifest suggests a higher log start offset, for [startFinder.firstSurvivor].
func markHintedSegments(segments segmentSet, replicas []*replica) {
	for _, r := range replicas {
		hint := r.hint()
		if hint == nil || len(r.manifest.Records) == 0 {
			continue
		}
		if first := segments.of(r.manifest.Records[0]); first.Start < hint.FirstOffset() {
			first.trimmedEpochs = hint
		}
	}
}

// firstSurvivor returns an offset below which a log cleaner has removed all records of the log, or 0.
// It considers only the segments whose batches were read.
func (sf *startFinder) firstSurvivor() (offset uint64) {
	for _, s := range sf.segments {
		if s.Start <= sf.offset && sf.lineage.MayHave(s.epoch, s.End) {
			offset = max(offset, s.firstBatch)
		}
	}
	return offset
}
