package catalog

import "github.com/tierfs/tierfs/internal/bucket/clusterstate"

// Query asks for the log of a partition.
type Query struct {
	Name string // of the partition's directory, such as "orders-0"
	// TopicID chooses among topics of the same name. If it is empty, the query uses the topic that
	// Volume had last, or else the topic of the running volumes.
	TopicID string
	// Start is a log start offset that the caller knows from an earlier result. It may be nil.
	Start *uint64
	// KeepStart makes Start the log start offset even if a replica has recorded a higher one since.
	// The records in between come from backup.history, and are otherwise a gap.
	KeepStart bool
	// IncludeRemoved begins the log at the oldest record that backup.history keeps, unless KeepStart is
	// set. It selects the least compacted version of a compacted log. It needs Tails.
	IncludeRemoved bool
	// Uploads sets [Log.Uploads].
	Uploads bool
	// End, unless it is 0, is the offset before which the caller stops. The log may have later segments,
	// but no findings about them.
	End uint64
	// Point is the log at the recovery point to which the caller returns, or zero. If a broker has
	// used its offsets again after a manual removal, the query returns the point's records.
	Point clusterstate.Log
	// KeepHoles reports an upload that had not finished like any other hole, for a caller that wants
	// the later segments. The log otherwise ends there with the notice [NotUploaded].
	KeepHoles bool
	// Listed is [IggyLog.Listed] of an earlier result. It may be nil.
	Listed *Listed
	// CreatedAfter is [IggyLog.CreatedAfter] of an earlier result, or 0.
	CreatedAfter int64
	// MessagesOnly is set if the caller does not use Iggy's metadata. A log that is newer than the
	// metadata is then no conflict.
	MessagesOnly bool
	// Volume is the volume that is being restored or checked. Its own copies are preferred. It may
	// be nil.
	Volume *Volume
	// Cluster limits the sources to the volumes of a cluster. If it is empty, the cluster of Volume
	// is used, or else any cluster.
	Cluster string
	// Except is a volume that must not be used as a source. It may be nil.
	Except *Volume
	// Download is set if the caller downloads the copies for which [Copy.NeedsDownload] is true.
	// The catalog then reads an upload that is marked as damaged, if a segment has no other one.
	Download bool
	// Alone uses only what Volume itself has stored or referenced. It is implied for a clone.
	Alone bool
	// Group uses only the shared objects of a group, on which a member can take a reference.
	Group string
	// Leader is the node id of the partition's leader, or "". With Group, its segments are preferred.
	Leader string
	// Tails adds what the backup has stored beyond the sealed segments; see [Chain.Tail].
	Tails bool
	// Seek lets the log begin just before the first record that the caller reads.
	Seek Seek

	following bool // the manifests may replace the listing of the whole log; see [Catalog.Follow]

	unusable map[string]string // why, by an upload's stem, or the name of a pack, piece or final manifest
	readsAll bool              // no upload is skipped because a replica has removed it
	onlyKept bool              // IncludeRemoved omits the records whose period is over

	leftovers    leftovers // further objects that are unusable
	topicDeleted bool      // the topic is known to be deleted, although a dead volume may list it

	fallback    bool // see fallback.go
	onlyLasting bool // there is no fallback, whose objects a running volume soon deletes
}

// floor returns the lowest offset that the query wants although Kafka has removed it, or [Unbounded].
func (q Query) floor() uint64 {
	switch {
	case q.KeepStart:
		return *q.Start
	case q.IncludeRemoved:
		return 0
	}
	return Unbounded
}

// usesVersions reports whether the query reads what the log cleaner has replaced.
func (q Query) usesVersions() bool { return q.IncludeRemoved || q.fallback }
