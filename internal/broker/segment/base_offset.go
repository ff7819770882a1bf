package segment

import "math"

const baseOffsetDigits = 20

// ParseBaseOffset splits a file name into the 20-digit base offset and the suffix:
// "00000000000000000042.log" gives 42 and ".log". The suffix is empty or starts with a dot. ok is
// false for any other name, and for a number that does not fit in 64 bits.
func ParseBaseOffset(name string) (start uint64, suffix string, ok bool) {
	if len(name) < baseOffsetDigits || (len(name) > baseOffsetDigits && name[baseOffsetDigits] != '.') {
		return 0, "", false
	}
	for i := range baseOffsetDigits {
		d := uint64(name[i]) - '0'
		if d > 9 || start > math.MaxUint64/10 || start*10 > math.MaxUint64-d {
			return 0, "", false
		}
		start = start*10 + d
	}
	return start, name[baseOffsetDigits:], true
}

// FormatBaseOffset formats the base offset start as the 20 decimal digits that begin file names and object
// keys.
func FormatBaseOffset(start uint64) string {
	var b [baseOffsetDigits]byte
	for i := baseOffsetDigits - 1; i >= 0; i-- {
		b[i] = byte('0' + start%10)
		start /= 10
	}
	return string(b[:])
}
