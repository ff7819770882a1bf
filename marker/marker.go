// Package marker encodes, validates and durably writes markers. A marker records the upload of a
// segment, and replaces the segment's local copy after eviction.
//
// A marker and the registry entry of its incarnation are all that is needed to find the object and
// to verify its bytes. The marker of a local segment is in an `.uploaded` file next to the segment.
// The marker of an evicted segment is the whole content of its `.remote` file.
//
// A marker is exactly 128 bytes long, and its integers are little-endian:
//
//	offset  size  field
//	  0       8   magic, "TIERFSMK"
//	  8       2   version, u16, 1 or 2
//	 10       2   flags, u16, zero in version 1
//	 12       4   encoding of the object, u32; zero for the unmodified segment
//	 16       8   base offset, u64
//	 24       8   end offset, u64, inclusive, not below the base offset
//	 32       8   size of the segment in bytes, u64, 1 to 2^63-1
//	 40       8   size of the index in bytes, u64, 0 to 2^63-1
//	 48       8   first timestamp, i64, microseconds since 1970
//	 56       8   max timestamp, i64, microseconds since 1970
//	 64      16   incarnation of the partition, never all zero
//	 80       8   upload id, u64, never zero
//	 88      16   XXH3-128 of the segment, high half first, big-endian
//	104       8   XXH3-64, u64, of bytes 0 to 103; in version 2 also of 112 to 127
//	112       8   stored size of an encoded object, u64; otherwise zero
//	120       8   reference id for a shared object, u64; otherwise zero
//
// A marker uses version 2 only if it has a flag, because every release of tierfs reads version 1.
// The encoding is 1 for a compressed object, 2 for an encrypted one, and 3 for both. With encodings
// 2 and 3, the digest is an HMAC of the XXH3-128. Encodings from 2^31 on are reserved for tests. A
// marker with any other encoding, or with a flag not listed here, was written by a later release.
//
// Parsing is strict. Every bit is either covered by the checksum or required to be zero, and any
// other version is rejected.
package marker

import (
	"errors"
	"fmt"
)

// Size is the length of a marker in bytes.
const Size = 128

// FlagBlockChecksums is set if the segment's own checksums are not sufficient to verify its bytes. The block
// checksums that were uploaded with the segment are used instead.
const FlagBlockChecksums uint16 = 1

// FlagSidecar is set if one sidecar object contains all sidecar files of the segment, including the
// block checksums. Without the flag, each sidecar file has its own object.
const FlagSidecar uint16 = 2

// FlagShared is set if the object is shared between volumes. The object stays in the store for as
// long as any volume has a reference to it. [Marker.RefID] identifies this volume's reference.
const FlagShared uint16 = 4

const knownFlags = FlagBlockChecksums | FlagSidecar | FlagShared

// lastEncoding is that of an object that is both compressed (1) and encrypted (2).
const lastEncoding = 3

// Parse, Read and Validate return these sentinel errors.
var (
	ErrSize     = errors.New("not 128 bytes")
	ErrMagic    = errors.New("wrong magic")
	ErrVersion  = errors.New("unknown version")
	ErrEncoding = errors.New("written by a later version of tierfs")
	ErrChecksum = errors.New("wrong checksum")
	ErrReserved = errors.New("reserved bytes are not zero")
	ErrField    = errors.New("invalid field")
)

// Marker is a decoded marker. Offsets are the broker's message offsets, and sizes are in bytes.
// Timestamps are microseconds since 1970, and may be negative (Kafka uses -1 for none). Both
// timestamps are taken from the batches, so FirstTimestamp may be later than MaxTimestamp.
type Marker struct {
	Flags          uint16 // FlagBlockChecksums, FlagSidecar and FlagShared
	Encoding       uint32 // of the upload's objects; 0 if they are stored unmodified
	Start          uint64
	End            uint64 // inclusive
	Size           int64  // of the segment; positive
	StoredSize     int64  // of the segment's object; 0 if Encoding is 0
	IndexSize      int64  // 0 if there is no index
	FirstTimestamp int64
	MaxTimestamp   int64
	Incarnation    Incarnation
	UploadID       UploadID
	LogHash        Digest // of the segment; keyed if the objects are encrypted
	RefID          RefID  // reference id; zero without FlagShared
}

// Digest is the XXH3-128 of a segment, in the byte order of xxh3.Uint128.Bytes.
type Digest = [16]byte

// Shared reports whether the marker refers to a shared object.
func (r Marker) Shared() bool { return r.Flags&FlagShared != 0 }

// UniqueID returns an id that distinguishes the marker from all other markers of its incarnation. This
// is the upload id or, for a shared object, the reference id, because a volume may have several
// references to one upload.
func (r Marker) UniqueID() UploadID {
	if r.Shared() {
		return UploadID(r.RefID)
	}
	return r.UploadID
}

// FieldError reports a field of a marker that has an invalid value. It matches [ErrField].
type FieldError struct {
	Field  string // as in the struct: "Flags", "End", "Size", …
	Reason string
}

func (e *FieldError) Error() string { return fmt.Sprintf("%v %s: %s", ErrField, e.Field, e.Reason) }

// Unwrap makes errors.Is(err, ErrField) true.
func (e *FieldError) Unwrap() error { return ErrField }

// Validate returns a *[FieldError] for the first field that is out of range. A valid marker is
// unchanged by a round trip through Marshal and Parse.
func (r Marker) Validate() error {
	switch {
	case r.Flags&^knownFlags != 0:
		return &FieldError{"Flags", fmt.Sprintf("unknown flags %#04x", r.Flags)}
	case r.Encoding > lastEncoding, r.Encoding != 0 && r.Flags&FlagSidecar == 0:
		return &FieldError{"Encoding", fmt.Sprintf("is %d with flags %#04x", r.Encoding, r.Flags)}
	case r.StoredSize < 0, (r.StoredSize == 0) != (r.Encoding == 0):
		return &FieldError{"StoredSize", fmt.Sprintf("is %d with encoding %d", r.StoredSize, r.Encoding)}
	case r.End < r.Start:
		return &FieldError{"End", fmt.Sprintf("end offset %d is below start offset %d", r.End, r.Start)}
	case r.Size <= 0:
		return &FieldError{"Size", fmt.Sprintf("log size %d is not positive", r.Size)}
	case r.IndexSize < 0:
		return &FieldError{"IndexSize", fmt.Sprintf("index size %d is negative", r.IndexSize)}
	case r.Incarnation.IsZero():
		return &FieldError{"Incarnation", "is zero"}
	case r.UploadID == 0:
		return &FieldError{"UploadID", "is zero"}
	case r.Shared() != (r.RefID != 0):
		return &FieldError{"RefID", fmt.Sprintf("is %s with flags %#04x", r.RefID, r.Flags)}
	}
	return nil
}
