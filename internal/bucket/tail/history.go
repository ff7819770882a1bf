package tail

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// Removal has pieces whose records Kafka has removed from a replica.
type Removal struct {
	Name, TopicID string
	// Removed is when the volume noticed the removal, and Until is when it drops the pieces.
	Removed, Until time.Time
	InLog          time.Time // see [Partition.InLog]
	Cleaned        bool      // the log cleaner has replaced the records
	Pieces         []Piece   // ascending, and without overlaps
	Replaced       []Piece   // see [Partition.Replaced]
	// Start is 0 unless the removal only records that DeleteRecords has moved the log start offset
	// there, within a segment that still exists. The pieces are then still the replica's.
	Start uint64
	// LostEpochs is nil unless an election or a damaged disk has lost the records, and the broker has used
	// their offsets again. It is then the leader epochs that the log had before.
	LostEpochs kafka.Epochs
}

// A removal is encoded as a removed replica whose topic id has the form ID:KIND:UNTIL, which no topic
// has. A new format version would keep tierfs 0.3.0 from using the other replicas in the index.
const (
	removedKind = "removed"
	cleanedKind = "cleaned"
)

func (r Removal) entry() Partition {
	kind := removedKind
	if r.Cleaned {
		kind = cleanedKind
	}
	topicID := fmt.Sprintf("%s:%s:%d", r.TopicID, kind, r.Until.UnixNano())
	return Partition{Name: r.Name, TopicID: topicID, Removed: r.Removed, InLog: r.InLog, Pieces: r.Pieces, Replaced: r.Replaced, Start: r.Start, Epochs: r.LostEpochs}
}

// Entries returns the partitions as they are encoded, which includes the history.
func (x *Index) Entries() []Partition {
	all := x.Partitions[:len(x.Partitions):len(x.Partitions)]
	for _, r := range x.History {
		all = append(all, r.entry())
	}
	return all
}

// addEntry is the inverse of Entries for one decoded partition.
func (x *Index) addEntry(p Partition) {
	topicID, rest, _ := strings.Cut(p.TopicID, ":")
	kind, digits, _ := strings.Cut(rest, ":")
	until, err := strconv.ParseInt(digits, 10, 64)
	otherKind := kind != removedKind && kind != cleanedKind
	if err != nil || otherKind {
		x.Partitions = append(x.Partitions, p)
		return
	}
	x.History = append(x.History, Removal{
		Name: p.Name, TopicID: topicID, Removed: p.Removed, Until: time.Unix(0, until).UTC(), Cleaned: kind == cleanedKind,
		Pieces: p.Pieces, Replaced: p.Replaced, Start: p.Start, LostEpochs: p.Epochs, InLog: p.InLog,
	})
}
