package kafka

// Role is the part that a batch has in its producer's transaction.
type Role int

// The roles of a batch.
const (
	Outside Role = iota // the batch is neither a marker nor has records of a transaction
	Member              // the batch has records of a transaction
	Commit              // the batch is a commit marker
	Abort               // the batch is an abort marker
)

// RoleOf returns the role and the producer id of a whole, verified batch or legacy message. Every
// error wraps ErrCorrupt.
func RoleOf(batch []byte) (role Role, producerID int64, err error) {
	b, err := parseBatch(batch)
	return b.role(batch), b.producerID, err
}

// role returns the role of the batch that was parsed from head.
func (b batch) role(head []byte) Role {
	switch {
	case b.aborts:
		return Abort
	case b.ends:
		return Commit
	case b.transactional && be.Uint32(head[RecordCountAt:]) != 0: // compaction may leave a batch empty
		return Member
	}
	return Outside
}
