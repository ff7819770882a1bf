package status

// The reasons in this file are keys of [Status.NotEvictableBytes] and labels of metrics, so their wording
// is fixed. Package layout has the reasons that follow from a broker's rules. The constants have no type,
// so that each is both a string and a layout.Reason.

// These are the reasons why a partition is not tiered.
const (
	ReasonOff = "tiered storage is off"
	// ReasonTieringOff means that an operator has turned tiering off for the partition's topic. It is
	// stored in the partition's state file, in a field that every version of tierfs honors.
	ReasonTieringOff = "tiering was ended"
	// ReasonHiddenFile applies until an unreadable .tierfs-partition is restored or removed.
	ReasonHiddenFile = "its .tierfs-partition cannot be read"
	// ReasonHiddenName applies to a directory whose name looks like one of tierfs' own. A binary
	// that knows only format version 1 would consider its remote segments deleted, and discard
	// their state.
	ReasonHiddenName = "version 1 of tierfs does not see directories of such a name"
	// ReasonRemovedManually applies from a manual removal until a broker serves the partition again.
	ReasonRemovedManually = "files were removed, and the broker has not run since"
)

// These are the reasons why a segment is not uploaded.
const (
	ReasonActive     = "active"
	ReasonNotYet     = "not uploaded yet"
	ReasonFailing    = "upload fails"
	ReasonElsewhere  = "another volume is uploading it"
	ReasonStaggered  = "left to another volume for some minutes"
	ReasonUnverified = "does not verify"
	ReasonSidecar    = "a file beside it is being written"
	ReasonUploaded   = "uploaded already"
	ReasonWriting    = "being written"
	ReasonTooLarge   = "larger than a single object may be"
	ReasonMarkerPath = "a directory stands where its record belongs"
	ReasonEmpty      = "has no bytes" // the segment counts as uploaded
	// ReasonDirtyPages means that a segment waits because the kernel may have dirty pages of it.
	ReasonDirtyPages = "the kernel may hold unwritten pages of it"
	// ReasonHangs means that an upload has neither failed nor transferred bytes lately.
	ReasonHangs = "the store does not accept its upload"
	// ReasonInWAL means that a segment waits for Iggy: its upload for the commit, or its eviction for a checkpoint.
	ReasonInWAL = "in the write-ahead log"
	// ReasonKey is why no segment is uploaded or evicted while the volume lacks its encryption key.
	ReasonKey = "the encryption key is missing or wrong"
)

// These are the reasons why a segment is not evicted.
const (
	ReasonFloor          = "above the uploaded prefix"
	ReasonBehind         = "behind one that stays"
	ReasonLinked         = "hard links"
	ReasonChanged        = "changed since its upload"
	ReasonBounds         = "checkpoints cannot be read"
	ReasonGone           = "gone"
	ReasonRemote         = "remote already"
	ReasonQuarantine     = "quarantined"
	ReasonLost           = "its object is lost"
	ReasonUnreachable    = "the store does not answer"
	ReasonArchived       = "its object is in an archive class"
	ReasonEvictionFailed = "eviction fails"
	// ReasonRetention means that local retention still keeps a segment.
	ReasonRetention = "local retention"
	// ReasonTopicUnknown is the reason why local retention keeps the segments of a topic whose settings
	// Kafka has not reported yet.
	ReasonTopicUnknown = "topic settings not known yet"
	// ReasonRehydrated means that a segment stays local because `tierfs rehydrate` downloaded it.
	ReasonRehydrated = "brought back by tierfs rehydrate"
	// ReasonStartFile means that a segment stays local because the ranges that the broker reads at
	// startup cannot be determined, or are too large for a start file.
	ReasonStartFile = "its index does not fit"
	// ReasonRenewing means that a shared segment stays local until the volume has renewed its
	// references.
	ReasonRenewing = "the volume was taken over, and does not hold its object yet"
	// ReasonAtRisk means that the store's copy is known to be about to be lost. Nothing is evicted,
	// however full the disk is.
	ReasonAtRisk = "the remote copy is at risk"
	// ReasonInDoubt means that the store's copy may be unsafe. Segments are evicted only from when the disk
	// is above retention.disk_high_percent until it is down to retention.disk_low_percent. If eviction by
	// usage is off, the local retention applies again above 90 %. If the doubt is that the recovery test
	// fails, each eviction also reads its object back.
	ReasonInDoubt = "the remote copy is in doubt"
)

// These are the reasons why a segment is not repaired or not rehydrated.
const (
	// ReasonDamaged means that a segment differs from its object, and waits for an operator's repair.
	ReasonDamaged = "damaged"
	// ReasonDisputed means that the segment may be the broker's work, so an operator must choose a side.
	ReasonDisputed = "disputed"
	// ReasonBrokerMustStop means that a segment cannot be repaired while the broker runs. Kafka lists the
	// segments and reads their sizes once, serves no more than that, and truncates each file to that size at
	// its shutdown.
	ReasonBrokerMustStop = "damaged, and opened since"
	// ReasonRemovedAtEnd means that a missing segment is not in the middle of its log. An operator may
	// have removed the oldest segments on purpose.
	ReasonRemovedAtEnd = "removed from an end of its log"
	// ReasonUnreadable is the reason why a segment stays remote after a permanent error from its object
	// or from the local disk.
	ReasonUnreadable = "cannot be brought back, see the log"
)
