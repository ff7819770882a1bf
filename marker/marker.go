// Package marker is the record that stands for the local copy of an uploaded
// segment: its codec, its validation and its durable write.
//
// A marker and the registry entry of its incarnation are all that is needed to
// find the object and to prove its bytes. A local segment has the marker in a file
// `.uploaded` beside it. Of an evicted one it is the whole content of the `.remote`
// file.
//
// A marker is exactly 128 bytes, integers little-endian:
//
//	offset  size  field
//	  0       8   magic, "TIERFSMK"
//	  8       2   version, u16, 1 or 2
//	 10       2   flags, u16, zero in version 1
//	 12       4   encoding of the object, u32: zero, the log's bytes as they are
//	 16       8   start offset, u64
//	 24       8   end offset, u64, inclusive, not below start
//	 32       8   size of the log in bytes, u64, 1 to 2^63-1
//	 40       8   size of the index in bytes, u64, 0 to 2^63-1
//	 48       8   first timestamp, i64, microseconds since 1970
//	 56       8   max timestamp, i64, microseconds since 1970
//	 64      16   incarnation of the partition, never all zero
//	 80       8   upload id, u64, never zero
//	 88      16   XXH3-128 of the log's bytes, high half first, big-endian
//	104       8   XXH3-64, u64, of bytes 0 to 103; in version 2 of 112 to 127, too
//	112       8   stored size, u64: of an encoded object, else zero
//	120       8   hold id, u64: of a shared object, else zero
//
// A record is of version 2 only if it has a flag, because every release of tierfs
// reads version 1. No release writes an encoding other than zero. Encodings from 2^31
// on are reserved for tests. A record with any other encoding, or with a flag not
// listed here, was written by a later release.
//
// Nothing else is accepted: the checksum covers each bit, or it must be zero, and a
// record of another version is refused.
package marker

import (
	"errors"
	"fmt"
)

// Size is the length of a marker in bytes.
const Size = 128

// FlagSums says that the log's own checksums do not prove its bytes. The sums that
// were uploaded beside the object do.
const FlagSums uint16 = 1

// FlagSide says that one object has all files that were uploaded beside the log, its
// sums among them. Without it each of them has an object of its own.
const FlagSide uint16 = 2

// FlagShared says that the object belongs to several volumes. It stays in the store for as
// long as one of them holds it. The record names the hold of its own volume.
const FlagShared uint16 = 4

const knownFlags = FlagSums | FlagSide | FlagShared

// firstTestEncoding is the lowest encoding that is reserved for tests.
const firstTestEncoding = 1 << 31

// knownEncoding reports whether a marker of this version may have an encoding.
func knownEncoding(encoding uint32) bool { return encoding == 0 || encoding >= firstTestEncoding }

// Sentinels of Parse, Read and Validate, in the order in which Parse looks.
var (
	ErrSize     = errors.New("not 128 bytes")
	ErrMagic    = errors.New("wrong magic")
	ErrVersion  = errors.New("unknown version")
	ErrEncoding = errors.New("written by a later version of tierfs")
	ErrChecksum = errors.New("wrong checksum")
	ErrReserved = errors.New("reserved bytes are not zero")
	ErrField    = errors.New("invalid field")
)

// Record is one marker. Offsets are the broker's message offsets, sizes are
// bytes, timestamps are microseconds since 1970 and may be negative (Kafka has
// -1 for none). The two timestamps are what the batches say; the first one may be
// the later one.
type Record struct {
	Flags          uint16 // FlagSums, FlagSide and FlagShared
	Encoding       uint32 // of the upload's objects; 0: they are stored as they are
	Start          uint64
	End            uint64 // inclusive
	Size           int64  // of the log, > 0
	StoredSize     int64  // of the log's object; 0 if Encoding is 0
	IndexSize      int64  // 0: no index
	FirstTimestamp int64
	MaxTimestamp   int64
	Incarnation    Incarnation
	UploadID       UploadID
	LogHash        Digest // of the log
	Hold           HoldID // zero without FlagShared
}

// Digest is the XXH3-128 of a log's bytes as xxh3.Uint128.Bytes gives it.
type Digest = [16]byte

// Shared reports whether the object of the record belongs to several volumes.
func (r Record) Shared() bool { return r.Flags&FlagShared != 0 }

// Own tells the record from every other one of its incarnation. This is the upload, or for a shared object
// the hold: a volume may hold one upload several times.
func (r Record) Own() UploadID {
	if r.Shared() {
		return UploadID(r.Hold)
	}
	return r.UploadID
}

// FieldError says which field of a record holds a value that no valid record
// has. It matches ErrField.
type FieldError struct {
	Field  string // as in the struct: "Flags", "End", "Size", …
	Reason string
}

func (e *FieldError) Error() string { return fmt.Sprintf("%v %s: %s", ErrField, e.Field, e.Reason) }

// Unwrap makes errors.Is(err, ErrField) true.
func (e *FieldError) Unwrap() error { return ErrField }

// Validate returns a *FieldError for the first field that is out of range. A record
// without such a field is the same after Marshal and Parse.
func (r Record) Validate() error {
	switch {
	case r.Flags&^knownFlags != 0:
		return &FieldError{"Flags", fmt.Sprintf("unknown flags %#04x", r.Flags)}
	case !knownEncoding(r.Encoding), r.Encoding != 0 && r.Flags&FlagSide == 0:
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
	case r.Shared() != (r.Hold != 0):
		return &FieldError{"Hold", fmt.Sprintf("is %s with flags %#04x", r.Hold, r.Flags)}
	}
	return nil
}
