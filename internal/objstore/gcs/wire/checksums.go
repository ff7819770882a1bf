package wire

import (
	"fmt"
	"maps"
	"strconv"
)

// SumsKey is the metadata key of the checksums. It cannot collide with a caller's key, which never
// contains a dash.
const SumsKey = "tierfs-crc"

// Sums contains the checksums of an object's bytes.
type Sums struct {
	CRC64NVME uint64
	CRC32C    uint32
}

// Metadata returns the caller's metadata and the checksums.
func (s Sums) Metadata(caller map[string]string) map[string]string {
	m := make(map[string]string, len(caller)+1)
	maps.Copy(m, caller)
	m[SumsKey] = fmt.Sprintf("%016x%08x", s.CRC64NVME, s.CRC32C)
	return m
}

// ParseSums decodes the checksums that Metadata wrote. The boolean is false if they are missing or
// malformed.
func ParseSums(metadata map[string]string) (Sums, bool) {
	v := metadata[SumsKey]
	if len(v) != 24 {
		return Sums{}, false
	}
	crc64, err64 := strconv.ParseUint(v[:16], 16, 64)
	crc32c, err32 := strconv.ParseUint(v[16:], 16, 32)
	return Sums{crc64, uint32(crc32c)}, err64 == nil && err32 == nil
}
