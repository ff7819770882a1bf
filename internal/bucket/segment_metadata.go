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

// UploadedBelowKey is the metadata entry with the end of the partition's contiguous prefix of
// uploaded segments when an upload began, as a decimal offset. It is below the segment's base offset
// if earlier uploads were still outstanding. Objects of tierfs 0.4.0 and earlier lack it.
const UploadedBelowKey = "uploadedbelow"
