// Package tail defines how the backup stores tails, and reads them.
//
// The tail of a Kafka partition consists of the committed record batches that are in no uploaded
// segment yet. A volume stores them as pieces in packs, which are immutable objects with the pieces
// of many partitions. Its index, which it overwrites, says where the pieces are. docs/reference/formats.md
// specifies both formats. Every request for their contents goes through [Location].
package tail

import (
	"errors"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
)

var (
	// ErrCorrupt reports an index or a piece that is damaged or truncated.
	ErrCorrupt = objstore.Fault(errors.New("corrupt or truncated tail"))
	// ErrNewer reports an index in a format version that this version of tierfs does not know.
	ErrNewer = errors.New("the tail index was written by a later version of tierfs")
)

// Index describes the tails of one volume. It is sufficient to recover a partition that has no
// manifest and no uploaded segment.
type Index struct {
	Volume  string // the volume's id
	Cluster string // Kafka's cluster id
	Node    string // Kafka's node id
	// Clone is set if the volume has a separate lineage, whose pieces are no source for any other.
	Clone   bool
	State   State
	Written time.Time // by the writer's clock
	// Partitions has every partition that the backup covers, also those without pieces here. A name
	// occurs more than once only with different topic ids.
	Partitions []Partition
	// History has the pieces whose records Kafka has removed, and that no uploaded segment has replaced.
	History []Removal
	// Packs has the stored size in bytes of each pack that a piece is in, also a replaced one.
	Packs map[PackID]int64
	// Encrypted has an entry for each of these packs that is encrypted. The key saves the GET of the
	// pack's header. It is nil if the index has been stored without encryption since.
	Encrypted map[PackID]*codec.FileKey
	// Erasure is nil in an index of 0.9.0 or earlier, whose entries also lack [Partition.InLog].
	Erasure *Erasure
	// Summary, unless it is nil, goes into the object's metadata. Readers get it from [SummaryOf].
	Summary *Summary
}

// EstimatedSize returns the approximate size of the stored index, in bytes.
func (x *Index) EstimatedSize() (size int64) {
	for _, p := range x.Entries() {
		size += int64(20 + 4*len(p.Epochs) + 5*(len(p.Pieces)+len(p.Replaced)))
	}
	return size
}

// AddPack records a stored pack.
func (x *Index) AddPack(id PackID, stored StoredPack) {
	if x.Packs == nil {
		x.Packs = map[PackID]int64{}
	}
	x.Packs[id] = stored.Size
	if stored.Encrypted {
		if x.Encrypted == nil {
			x.Encrypted = map[PackID]*codec.FileKey{}
		}
		x.Encrypted[id] = stored.Key
	}
}

// Pack returns what the index has about a pack.
func (x *Index) Pack(id PackID) StoredPack {
	key, encrypted := x.Encrypted[id]
	return StoredPack{x.Packs[id], encrypted, key}
}

// StoredPack describes the object of a pack. See [Index] for its fields.
type StoredPack struct {
	Size      int64
	Encrypted bool
	Key       *codec.FileKey
}

// contentSize returns the size of the pack after decryption.
func (p StoredPack) contentSize() int64 {
	if p.Encrypted {
		return codec.ContentSize(p.Size)
	}
	return p.Size
}

// State says whether the writer of an index continues to upload.
type State uint8

const (
	// Running is the state of a writer that uploads in every interval, unless it has died.
	Running State = iota
	// Unmounted is the state after a clean unmount whose last round has left no backlog.
	Unmounted
	// Disabled means that the backup was switched off. The pieces are valid, but are about to be
	// deleted.
	Disabled
)

// Partition is the state of one replica when the index was written.
type Partition struct {
	Name    string // of the directory, such as "orders-0"
	TopicID string
	Epochs  kafka.Epochs // the leader epochs, with which all pieces agree
	Start   uint64       // the log start offset; the first piece may begin before it
	// Uploaded is the offset up to which the volume's segments are uploaded without a gap. It may be
	// lower for a compacted log, to make the other replicas store their records.
	Uploaded uint64
	// Watermark is the high watermark. Pieces end after it if the replica has lost committed records
	// and has not fetched them again yet.
	Watermark uint64
	// Final is set if the replica has ended at Watermark: its broker has shut down cleanly, or the last round
	// of its deleted topic has read the log to its end. Versions up to 0.10.0 neither write nor read it.
	Final bool
	// Removed is when the volume found that the directory was gone, or zero. The topic was deleted,
	// or this replica has moved. The other fields keep their last values.
	Removed time.Time
	// InLog is the last time at which the log is known to have had all records of the entry and of the
	// replica's manifest, other than those below Start. It is zero if that is when the index was written.
	InLog time.Time
	// Pieces are ascending and do not overlap. Other replicas may have the offsets between them.
	Pieces []Piece
	// Replaced are the pieces that a merged piece or a segment has replaced within [ReplicationLag]. They
	// are in no order, may overlap, and their MaxTimestamp is only an upper bound.
	Replaced []Piece
	// LastCRC is the checksum field of the last piece's last batch. With it the writer recognizes a
	// log that was rewritten within one leader epoch.
	LastCRC uint32
}

// ReplicationLag is how late an object may arrive in a copy of the bucket.
const ReplicationLag = 15 * time.Minute

// Piece is a sequence of whole, committed record batches in a pack.
type Piece struct {
	Pack     PackID
	Position int64 // in the pack, after decryption
	Size     int64 // bytes of the batches
	// The piece has all batches that the replica had from the offset From to before the offset Next.
	// In a compacted log the first batch may begin after From, and the last may end before Next-1.
	From, Next   uint64
	Epoch        int32 // leader epoch of the last batch, or [kafka.NoEpoch]
	MaxTimestamp int64 // in microseconds, a multiple of 1,000; 0 if no batch has a timestamp
	Level        uint8 // how many merges have rewritten its oldest bytes
	// NoTransactions is set if the piece is known to have neither transactional records nor markers.
	// The last stable offset then does not depend on its batches.
	NoTransactions bool
}
