package ledger

import (
	"crypto/sha256"
	"encoding/hex"
)

// Position is the place of a record in its topic.
type Position struct {
	Partition int32
	Offset    int64
}

// Checksums returns the hexadecimal SHA-256 of the value of each committed record.
func (l *Ledger) Checksums() map[Position]string {
	l.mu.Lock()
	defer l.mu.Unlock()
	checksums := map[Position]string{}
	for serial, e := range l.entries {
		if e.outcome != committed {
			continue
		}
		record := l.record(serial, e.timestamp)
		sum := sha256.Sum256(record.Value)
		checksums[Position{record.Partition, e.offset}] = hex.EncodeToString(sum[:])
	}
	return checksums
}
