package segment

// This file keeps released names working.

// ErrSums is a released name.
//
// Deprecated: Use [ErrBlockChecksums].
var ErrSums = ErrBlockChecksums

// Sums is a released name.
//
// Deprecated: Use [BlockChecksums].
type Sums = BlockChecksums

// SumsSize is a released name.
//
// Deprecated: Use [BlockChecksumsSize].
func SumsSize(size int64) int64 {
	return BlockChecksumsSize(size)
}

// SumsWriter is a released name.
//
// Deprecated: Use [BlockChecksumsWriter].
type SumsWriter = BlockChecksumsWriter

// ParseSums is a released name.
//
// Deprecated: Use [ParseBlockChecksums].
func ParseSums(b []byte, size int64, hash [16]byte) (*BlockChecksums, error) {
	return ParseBlockChecksums(b, size, hash)
}

// ParseStem is a released name.
//
// Deprecated: Use [ParseBaseOffset].
func ParseStem(name string) (start uint64, suffix string, ok bool) {
	return ParseBaseOffset(name)
}

// Stem is a released name.
//
// Deprecated: Use [FormatBaseOffset].
func Stem(start uint64) string {
	return FormatBaseOffset(start)
}
