package catalog

import "github.com/tierfs/tierfs/internal/bucket/clusterstate"

// Query asks for the log of a partition. Its type says what the caller does with the log:
//
//	Query           Sources                        Tail  Upload marked as damaged   Unfinished upload
//	[RestoreQuery]  all replicas, own ones first   yes   read if there is no other  ends the log
//	[AttachQuery]   all replicas                   yes   read if there is no other  ends the log
//	[ReadQuery]     all replicas                   yes   unused                     ends the log
//	[SeedQuery]     the shared objects of a group  no    unused                     ends the log
//	[CheckQuery]    all replicas, own ones first   no    unused                     is a gap
//	[SampleQuery]   one volume                     no    unused                     ends the log
//
// For the last column, suppose that the store has the segments 0 and 200, and that the upload of segment
// 100 had not finished. The log then ends at offset 100, with the notice [NotUploaded]. A check, and
// any query with KeepHoles, gets both segments and a [Gap] from 100 to 199. See unfinished.go.
type Query interface {
	rules() query
}

// Partition identifies a log. On its own, it is a [Query] for the sealed segments of all replicas.
type Partition struct {
	Name string // of the partition's directory, such as "orders-0"
	// TopicID chooses among topics of the same name. If it is empty, the query uses the topic that
	// Volume had last, or else the topic of the running volumes.
	TopicID string
	// Cluster limits the sources to the volumes of a cluster. If it is empty, the cluster of Volume
	// is used, or else any cluster.
	Cluster string
	// Volume is the volume whose own copies are preferred, or nil. A clone is its own only source.
	Volume *Volume
}

func (p Partition) rules() query {
	return query{name: p.Name, topicID: p.TopicID, cluster: p.Cluster, volume: p.Volume}
}

// RestoreQuery asks for the log that a lost directory of a volume is rebuilt from. The caller must
// download the copies for which [Copy.NeedsDownload] is true.
type RestoreQuery struct {
	Volume        *Volume
	Name, TopicID string // see [Partition]
	// Alone uses only what Volume itself has stored or referenced. If Volume has the offsets 0 to 99, and
	// another replica 0 to 199, the log then ends at 100 instead of 200.
	Alone     bool
	KeepHoles bool // see [Query]

	// The following fields are what an earlier restore has found. A mount may have replaced the
	// manifests since then.

	// KnownStart is a lower bound of the log start offset, or nil. With 150, the log starts at 150 if
	// the replicas have recorded 100, and at 180 if one has recorded 180.
	KnownStart   *uint64
	Listed       *Listed // [IggyLog.Listed], or nil
	CreatedAfter int64   // [IggyLog.CreatedAfter], or 0
}

func (r RestoreQuery) rules() query {
	return query{
		name: r.Name, topicID: r.TopicID, volume: r.Volume, alone: r.Alone,
		tails: true, download: true, keepHoles: r.KeepHoles,
		start: r.KnownStart, listed: r.Listed, createdAfter: r.CreatedAfter,
	}
}

// AttachQuery asks for the log that a new Kafka topic is built from. The command that plans the attach
// and the mounts that build the directories both use it, so they find the same segments. The caller
// must download the copies for which [Copy.NeedsDownload] is true.
//
// In the examples, the log start offset is 200, and backup.history keeps the offsets 100 to 199.
type AttachQuery struct {
	Partition
	// IncludeRemoved begins the log at the oldest record of the history: at 100 instead of 200. It also
	// selects the least compacted version of a compacted log.
	IncludeRemoved bool
	// Start, unless it is nil, is where the log begins, whatever Kafka has removed. With 150, the offsets
	// 150 to 199 come from the history. With 50, the offsets 50 to 99 are a gap.
	Start *uint64
	// End, unless it is 0, is the offset before which the caller stops. With 300, a gap from 300 to 399
	// is not reported. The log may still have later segments.
	End uint64
	// Point is the log at the recovery point to which the caller returns, or zero. Suppose that the point
	// ends at 300 in leader epoch 4, and that an unclean election has since rewritten the log from 250 on
	// in epoch 5. The log then has the records 250 to 299 of epoch 4.
	Point clusterstate.Log
}

func (a AttachQuery) rules() query {
	q := a.Partition.rules()
	q.tails, q.download = true, true
	q.includeRemoved = a.IncludeRemoved
	q.start, q.keepStart = a.Start, a.Start != nil
	q.end, q.point = a.End, a.Point
	return q
}

// ReadQuery asks for a log whose records the caller reads or counts without a broker. Iggy's metadata
// does not matter to such a caller, so a log that is newer than the metadata is no conflict.
type ReadQuery struct {
	Partition
	// IncludeRemoved is [AttachQuery.IncludeRemoved].
	IncludeRemoved bool
	// Past selects the log as it was at an earlier time, and implies IncludeRemoved. It may be nil.
	Past *PastRange
	// Seek lets the log begin just before the first record that the caller reads. With the segments 0, 100
	// and 200, a seek to offset 250 begins the log at 100. IncludeRemoved turns it off.
	Seek      Seek
	KeepHoles bool // see [Query]
	// From is the first offset that the caller reads, or 0. StopsAtGap says that it reads nothing after the
	// next gap. Both choose between the backup's records of a gap and the cleaner's later output.
	From       uint64
	StopsAtGap bool
	Uploads    bool // sets [Log.Uploads]
}

// PastRange is the offsets that a log had at an earlier time. See Start, End and Point of [AttachQuery].
type PastRange struct {
	Start, End uint64
	// Epoch is the leader epoch of the record before End. It may be nil unless the broker has used these
	// offsets again.
	Epoch *int32
}

func (r ReadQuery) rules() query {
	q := r.Partition.rules()
	q.tails, q.messagesOnly = true, true
	q.includeRemoved = r.IncludeRemoved
	q.seek, q.uploads = r.Seek, r.Uploads
	q.keepHoles, q.readFrom, q.stopsAtGap = r.KeepHoles, r.From, r.StopsAtGap

	if past := r.Past; past != nil {
		q.includeRemoved, q.keepStart = true, true
		q.start, q.end = &past.Start, past.End
		if past.Epoch != nil {
			q.point = clusterstate.Log{End: int64(past.End), Epoch: *past.Epoch}
		}
	}
	return q
}

// SeedQuery asks for the log that a new replica begins with. The replica fetches the rest from its leader.
type SeedQuery struct {
	Name, TopicID, Cluster string // see [Partition]
	// Group is the group on whose shared objects the replica can take a reference. If the offsets 0 to 99
	// are shared, and 100 to 199 are only in a private object, the replica gets 0 to 99. See [Seeding].
	Group string
	// Leader is the node id of the partition's leader, or "". If the leader has rolled its segments at 0
	// and 100, and another replica at 0 and 120, the log has the leader's segments.
	Leader string
	// Except is the volume that gets the replica, and is therefore no source. It may be nil.
	Except *Volume
}

func (s SeedQuery) rules() query {
	return query{name: s.Name, topicID: s.TopicID, cluster: s.Cluster, group: s.Group, leader: s.Leader, except: s.Except}
}

// CheckQuery asks for the log that a volume's directory is compared with. It keeps the holes, because the
// directory shows more exactly than the store whether a hole is an unfinished upload.
type CheckQuery struct {
	Volume        *Volume
	Name, TopicID string // see [Partition]
}

func (c CheckQuery) rules() query {
	return query{name: c.Name, topicID: c.TopicID, volume: c.Volume, keepHoles: true}
}

// SampleQuery asks for a log that has a volume's own copy of one segment, for the recovery test. The log
// may lack the earlier segments.
type SampleQuery struct {
	Volume *Volume
	Name   string // see [Partition]
	Offset uint64 // the segment's base offset
}

func (s SampleQuery) rules() query {
	return query{name: s.Name, volume: s.Volume, alone: true, seek: Seek{Offset: s.Offset}}
}

// query is a [Query] as the stages read it. The named queries above explain its fields.
type query struct {
	// The partition.
	name, topicID, cluster string
	volume                 *Volume

	// The sources.
	alone         bool
	except        *Volume
	group, leader string
	tails         bool // the log has a [Chain.Tail]
	download      bool // a segment may have an upload that is marked as damaged as its only copy

	// The offsets.
	start          *uint64 // a lower bound of the log start offset, or with keepStart the start itself
	keepStart      bool
	includeRemoved bool // needs tails
	end            uint64
	point          clusterstate.Log
	seek           Seek
	keepHoles      bool
	readFrom       uint64
	stopsAtGap     bool

	uploads bool

	// For Iggy.
	listed       *Listed
	createdAfter int64
	messagesOnly bool // a log that is newer than Iggy's metadata is no conflict

	// For a log that the catalog builds again.
	unusable  map[string]string // why, by an upload's stem, or the name of a pack, piece or final manifest
	following bool              // the manifests may replace the listing of the whole log; see [Catalog.Follow]
	readsAll  bool              // no upload is skipped because a replica has removed it; see [errSkipped]
	fallback  bool              // see fallback.go

	// For the logs before and after a deletion.
	onlyKept  bool       // includeRemoved omits the records whose period is over
	leftovers *leftovers // nil except for the log after the deletion
}

func (q query) rules() query { return q }

// floor returns the lowest offset that the query wants although Kafka has removed it, or [Unbounded].
func (q query) floor() uint64 {
	switch {
	case q.keepStart:
		return *q.start
	case q.includeRemoved:
		return 0
	}
	return Unbounded
}

// usesVersions reports whether the query reads what the log cleaner has replaced.
func (q query) usesVersions() bool { return q.includeRemoved || q.fallback }
