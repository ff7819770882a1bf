package health

import (
	"cmp"
	"strings"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/metrics/status"
)

// ReasonLabel returns the words that people see for a reason why a segment stays local. The reasons
// themselves are released as JSON values and metric labels, so their wording is fixed.
func ReasonLabel(reason string) string {
	return cmp.Or(map[layout.Reason]string{
		status.ReasonRehydrated:  "rehydrated on request",
		status.ReasonBehind:      "an earlier segment stays local",
		status.ReasonStaggered:   "waiting for another replica's upload",
		status.ReasonElsewhere:   "another replica is uploading it",
		status.ReasonUnreadable:  "rehydration failed, see the log",
		status.ReasonFloor:       "an earlier segment is not uploaded",
		status.ReasonTieringOff:  "tiering off",
		status.ReasonUnreachable: "store unreachable",
		status.ReasonSidecar:     "an index file is being written",
		status.ReasonUnverified:  "fails verification",
		status.ReasonMarkerPath:  "a directory has the marker's name",
		status.ReasonEmpty:       "empty",
		status.ReasonStartFile:   "index missing or damaged",
		status.ReasonDirtyPages:  "may have dirty pages",
		status.ReasonRenewing:    "reference to the shared object not renewed yet",
		status.ReasonHiddenName:  "reserved directory name",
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
		status.ReasonRetention:    "Local retention has not expired. Use --all, or lower retention.default_local_retention_age or the topic's rule.",
		status.ReasonTopicUnknown: "Kafka has not reported the topic's settings yet. Check kafka.bootstrap_servers and the daemon's log, or use --all.",
		status.ReasonActive:       "The broker appends to the last segment of each partition. A smaller segment size or roll time of the topic seals it sooner.",
		layout.RecoveryPoint: "Kafka has not checkpointed the segment as flushed yet. " +
			"Try again after log.flush.offset.checkpoint.interval.ms (default 60 s), or after the next segment roll.",
		layout.HighWatermark: "Kafka has not checkpointed the segment as committed yet, so tierfs neither uploads nor evicts it. " +
			"Try again in a few seconds, or check for lagging replicas. In a copied directory without a broker, the checkpoints may be " +
			"older than the partitions, and then do not count: run `touch *-checkpoint` in the mount point.",
		layout.Compaction:     "Kafka's log cleaner rewrites the segments of compacted topics, so tierfs keeps them local. A topic rule with evict_compacted changes that; see docs/configure.md#compacted-topics.",
		layout.InternalTopic:  "The broker's internal topics, such as __consumer_offsets, always stay local.",
		layout.NotPartition:   "The directory is not a partition of the broker.",
		layout.Deleted:        "The broker is about to delete the partition.",
		layout.Future:         "The broker is moving the partition between log directories.",
		layout.Stray:          "The broker no longer hosts the partition. See docs/reference/problems.md#stray-partitions.",
		layout.TieredByBroker: "The broker tiers the topic itself, so tierfs leaves its segments alone.",
		layout.Fenced:         "The broker has set the partition aside as damaged. See docs/reference/problems.md#partition-fenced.",

		status.ReasonOff:        "tiered_storage is false for the topic. Change the setting and run `tierfs reload`.",
		status.ReasonTieringOff: "Tiering was turned off with `tierfs rehydrate --off`. See docs/reference/volumes.md#turn-tiering-on-again.",
		status.ReasonBounds:     "The broker's checkpoint files are unreadable or invalid. See docs/reference/problems.md#checkpoints-unreadable.",
		status.ReasonHiddenFile: "The partition's .tierfs-partition file is unreadable. See docs/reference/problems.md#partition-file.",
		status.ReasonHiddenName: "Directories with such a name are never tiered. Rename the directory.",

		status.ReasonRemovedManually: "Files of the partition were removed through the mount. Tiering continues when the broker serves it again.",

		status.ReasonFailing:        "The upload failed." + seeStatus,
		status.ReasonEvictionFailed: "The eviction failed. The daemon's log shows the error.",
		status.ReasonUnreachable:    "The store is unreachable, so tierfs cannot confirm that it has the segment." + seeStatus,
		status.ReasonNotYet:         "The segment is waiting for its upload. `tierfs status` shows the upload queue.",
		status.ReasonLost:           "The uploaded object has disappeared. Check the bucket's lifecycle rules.",
		status.ReasonArchived:       "The object is in an archive storage class and cannot be read. See docs/reference/problems.md#objects-archived.",
		status.ReasonKey:            "tierfs uploads and evicts nothing without its encryption key." + seeStatus,
		status.ReasonAtRisk:         "The copy in the store is about to be lost, so eviction has stopped. `tierfs status` shows the cause and the fix.",
		status.ReasonInDoubt:        "The copy in the store may be unsafe, so eviction waits until the disk is above retention.disk_high_percent. `tierfs status` shows the cause and the fix.",
		status.ReasonTooLarge:       "The segment exceeds the store's maximum object size. Lower the topic's segment size.",
		status.ReasonRenewing:       "After a change of ownership, tierfs must renew its references to shared objects first." + retry,
		status.ReasonElsewhere:      sharing,
		status.ReasonStaggered:      sharing,
		status.ReasonBehind:         earlier,
		status.ReasonFloor:          earlier,

		status.ReasonWriting:        changing,
		status.ReasonSidecar:        changing,
		status.ReasonChanged:        changing,
		status.ReasonDirtyPages:     "The kernel may still have dirty pages of the segment." + retry,
		status.ReasonLinked:         "The segment file has another hard link. Remove that link.",
		status.ReasonMarkerPath:     "A directory has the name of the segment's marker file. Remove that directory.",
		status.ReasonUnverified:     "The segment fails verification. Run `tierfs check --deep`.",
		status.ReasonStartFile:      "The segment's index is missing or damaged. Run `tierfs check --deep`.",
		status.ReasonDamaged:        "The segment differs from its object, and `tierfs check --repair` repairs it. See docs/repair.md#damaged-segments.",
		status.ReasonBrokerMustStop: "The broker has loaded the segment with the wrong size, or not at all. Stop the broker, run `tierfs check --repair`, and start the broker.",
		status.ReasonInWAL:          "tierfs uploads the segment once Iggy has committed its messages, and evicts it after the next checkpoint of the partition's write-ahead log. See docs/iggy.md#the-write-ahead-log.",
		status.ReasonDisputed:       "The broker may have made the change, so the file and its object both stay until you choose. See docs/repair.md#disputed-segments.",
		status.ReasonRemovedAtEnd:   "The oldest or the newest segments were removed, perhaps on purpose. See docs/repair.md#removed-segments.",
		status.ReasonQuarantine:     "tierfs cannot locate the segment's data. Run `tierfs check`.",
	}[layout.Reason(reason)]
	return cmp.Or(text, "See `tierfs status` and the daemon's log.")
}
