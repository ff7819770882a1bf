package health

import (
	"cmp"
	"strings"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/upload"
)

// ReasonRehydrated is the reason of a segment that stays local because `tierfs rehydrate` downloaded it.
const ReasonRehydrated = "brought back by tierfs rehydrate"

// ReasonLabel returns the words that people see for a reason why a segment stays local. The reasons
// themselves are released as JSON values and metric labels, so their wording is fixed.
func ReasonLabel(reason string) string {
	return cmp.Or(map[layout.Reason]string{
		ReasonRehydrated:         "rehydrated on request",
		upload.ReasonBehind:      "an earlier segment stays local",
		upload.ReasonStaggered:   "waiting for another replica's upload",
		upload.ReasonElsewhere:   "another replica is uploading it",
		upload.ReasonUnreadable:  "rehydration failed, see the log",
		volume.ReasonFloor:       "an earlier segment is not uploaded",
		volume.ReasonTieringOff:  "tiering off",
		volume.ReasonUnreachable: "store unreachable",
		volume.ReasonSidecar:     "an index file is being written",
		volume.ReasonUnverified:  "fails verification",
		volume.ReasonMarkerPath:  "a directory has the marker's name",
		volume.ReasonEmpty:       "empty",
		volume.ReasonStartFile:   "index missing or damaged",
		volume.ReasonDirtyPages:  "may have dirty pages",
		volume.ReasonRenewing:    "reference to the shared object not renewed yet",
		volume.ReasonHiddenName:  "reserved directory name",
	}[layout.Reason(reason)], strings.Replace(reason, "until its partition has", "until the partition exceeds", 1))
}

// ExplainReason says why segments stay local, and what the operator can do.
func ExplainReason(reason string) string {
	const (
		retry     = " Run the command again."
		seeStatus = " `tierfs status` shows the error."
		earlier   = "Segments are evicted in order, and an earlier segment of the partition stays local."
		changing  = "The broker is still writing to the segment or its index files." + retry
		sharing   = "Another replica is about to upload the same segment." + retry
	)
	text := map[layout.Reason]string{
		upload.ReasonRetention:    "Local retention has not expired. Use --all, or lower retention.default_local_retention_age or the topic's rule.",
		upload.ReasonTopicUnknown: "Kafka has not reported the topic's settings yet. Check kafka.bootstrap_servers and the daemon's log, or use --all.",
		volume.ReasonActive:       "The broker appends to the last segment of each partition. Lower the topic's segment.bytes or segment.ms to roll it sooner.",
		layout.RecoveryPoint: "Kafka has not checkpointed the segment as flushed yet. " +
			"Try again after log.flush.offset.checkpoint.interval.ms (default 60 s), or after the next segment roll.",
		layout.HighWatermark: "Kafka has not checkpointed the segment as committed yet, so tierfs neither uploads nor evicts it. Try again in a few seconds, or check for lagging replicas.",
		layout.Compaction:    "Kafka's log cleaner rewrites the segments of compacted topics, so tierfs keeps them local. A topic rule with evict_compacted changes that; see docs/configure.md#compacted-topics.",
		layout.InternalTopic: "The broker's internal topics, such as __consumer_offsets, always stay local.",
		layout.NotPartition:  "The directory is not a partition of the broker.",
		layout.Deleted:       "The broker is about to delete the partition.",
		layout.Future:        "The broker is moving the partition between log directories.",
		layout.Stray:         "The broker no longer hosts the partition. See docs/reference/problems.md#stray-partitions.",
		layout.Fenced:        "The broker has set the partition aside as damaged. See docs/reference/problems.md#partition-fenced.",

		upload.ReasonOff:        "tiered_storage is false for the topic. Change the setting and run `tierfs reload`.",
		volume.ReasonTieringOff: "Tiering was turned off with `tierfs rehydrate --off`. See docs/reference/volumes.md#turn-tiering-on-again.",
		volume.ReasonBounds:     "The broker's checkpoint files are unreadable or invalid. See docs/reference/problems.md#checkpoints-unreadable.",
		volume.ReasonHiddenFile: "The partition's .tierfs-partition file is unreadable. See docs/reference/problems.md#partition-file.",
		volume.ReasonHiddenName: "Directories with such a name are never tiered. Rename the directory.",

		volume.ReasonRemovedManually: "Files of the partition were removed through the mount. Tiering continues when the broker serves it again.",

		upload.ReasonFailing:        "The upload failed." + seeStatus,
		upload.ReasonEvictionFailed: "The eviction failed. The daemon's log shows the error.",
		volume.ReasonUnreachable:    "The store is unreachable, so tierfs cannot confirm that it has the segment." + seeStatus,
		volume.ReasonNotYet:         "The segment is waiting for its upload. `tierfs status` shows the upload queue.",
		volume.ReasonLost:           "The uploaded object has disappeared. Check the bucket's lifecycle rules.",
		volume.ReasonArchived:       "The object is in an archive storage class and cannot be read. See docs/reference/problems.md#objects-archived.",
		volume.ReasonKey:            "tierfs uploads and evicts nothing without its encryption key." + seeStatus,
		upload.ReasonAtRisk:         "The copy in the store is about to be lost, so eviction has stopped. `tierfs status` shows the cause and the fix.",
		upload.ReasonInDoubt:        "The copy in the store may be unsafe, so eviction waits until the disk is above retention.disk_high_percent. `tierfs status` shows the cause and the fix.",
		volume.ReasonTooLarge:       "The segment exceeds the store's maximum object size. Lower the topic's segment size.",
		volume.ReasonRenewing:       "After a change of ownership, tierfs must renew its references to shared objects first." + retry,
		upload.ReasonElsewhere:      sharing,
		upload.ReasonStaggered:      sharing,
		upload.ReasonBehind:         earlier,
		volume.ReasonFloor:          earlier,

		volume.ReasonWriting:        changing,
		volume.ReasonSidecar:        changing,
		volume.ReasonChanged:        changing,
		volume.ReasonDirtyPages:     "The kernel may still have dirty pages of the segment." + retry,
		volume.ReasonLinked:         "The segment file has another hard link. Remove that link.",
		volume.ReasonMarkerPath:     "A directory has the name of the segment's marker file. Remove that directory.",
		volume.ReasonUnverified:     "The segment fails verification. Run `tierfs check --deep`.",
		volume.ReasonStartFile:      "The segment's index is missing or damaged. Run `tierfs check --deep`.",
		volume.ReasonDamaged:        "The segment differs from its object, and `tierfs evict` repairs it. See docs/troubleshoot.md#damaged-segments.",
		volume.ReasonBrokerMustStop: "The broker has loaded the segment with the wrong size, or not at all. Stop the broker, run `tierfs evict`, and start the broker.",
		volume.ReasonInWAL:          "Iggy's write-ahead log links the segment, so it may have uncommitted messages. The next checkpoint of the log ends that.",
		volume.ReasonDisputed:       "The broker may have made the change, so the file and its object both stay until you choose. See docs/troubleshoot.md#disputed-segments.",
		volume.ReasonRemovedAtEnd:   "The oldest or the newest segments were removed, perhaps on purpose. See docs/troubleshoot.md#removed-segments.",
		volume.ReasonQuarantine:     "tierfs cannot locate the segment's data. Run `tierfs check`.",
	}[layout.Reason(reason)]
	return cmp.Or(text, "See `tierfs status` and the daemon's log.")
}
