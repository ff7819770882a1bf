package bucket

// CompactedKey is the metadata entry of the segments that a compacted partition uploads.
const CompactedKey = "compacted"

// These are the values of [CompactedKey]. They depend only on the segment's bytes.
const (
	// CompactedComplete marks a segment that has a record at each of its offsets, as it was
	// produced. It can continue any generation of the log.
	CompactedComplete = "complete"
	// CompactedSparse marks a segment that the log cleaner has changed. It may lack the tombstone of
	// a key that an older generation of an earlier segment still has.
	CompactedSparse = "sparse"
)

// CompactedValue returns the value of [CompactedKey] for a segment.
func CompactedValue(sparse bool) string {
	if sparse {
		return CompactedSparse
	}
	return CompactedComplete
}

// CleanerProgress says how far the log cleaner had processed the segments of a manifest. The bytes
// do not show that for a segment from which the cleaner had nothing to remove.
type CleanerProgress struct {
	Offset uint64 `json:"offset"`            // the broker's checkpoint: the end of its last finished pass
	InPass bool   `json:"in_pass,omitempty"` // another pass had begun
}
