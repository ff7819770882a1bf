package marker

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/zeebo/xxh3"
)

const (
	magic = "TIERFSMK"
	// plainVersion is the format version of a marker without flags, and flagVersion is the version
	// of a marker with flags.
	plainVersion = 1
	flagVersion  = 2
)

// These are the byte offsets of the fields. The package comment has the table.
const (
	offVersion        = 8
	offFlags          = 10
	offEncoding       = 12
	offStart          = 16
	offEnd            = 24
	offSize           = 32
	offIndexSize      = 40
	offFirstTimestamp = 48
	offMaxTimestamp   = 56
	offIncarnation    = 64
	offUploadID       = 80
	offLogHash        = 88
	offChecksum       = 104
	offStoredSize     = 112
	offRefID          = 120
)

// Marshal returns the encoding of r. Unlike [Write], it does not validate r.
func (r Marker) Marshal() [Size]byte {
	var b [Size]byte
	le := binary.LittleEndian
	copy(b[:], magic)
	version := uint16(plainVersion)
	if r.Flags != 0 {
		version = flagVersion
	}
	le.PutUint16(b[offVersion:], version)
	le.PutUint16(b[offFlags:], r.Flags)
	le.PutUint32(b[offEncoding:], r.Encoding)
	le.PutUint64(b[offStart:], r.Start)
	le.PutUint64(b[offEnd:], r.End)
	le.PutUint64(b[offSize:], uint64(r.Size))
	le.PutUint64(b[offIndexSize:], uint64(r.IndexSize))
	le.PutUint64(b[offFirstTimestamp:], uint64(r.FirstTimestamp))
	le.PutUint64(b[offMaxTimestamp:], uint64(r.MaxTimestamp))
	copy(b[offIncarnation:], r.Incarnation[:])
	le.PutUint64(b[offUploadID:], uint64(r.UploadID))
	copy(b[offLogHash:], r.LogHash[:])
	le.PutUint64(b[offStoredSize:], uint64(r.StoredSize))
	le.PutUint64(b[offRefID:], uint64(r.RefID))
	le.PutUint64(b[offChecksum:], checksum(b[:], version))
	return b
}

// checksum returns the checksum of an encoded marker. It covers all other bytes, except that
// version 1 omits the bytes after the checksum, which are zero.
func checksum(b []byte, version uint16) uint64 {
	if version == plainVersion {
		return xxh3.Hash(b[:offChecksum])
	}
	return xxh3.Hash(append(bytes.Clone(b[:offChecksum]), b[offStoredSize:]...))
}

// Parse decodes b, which must be exactly one marker. It fails with one of the package's sentinel
// errors, wrapped with details. [ErrField] is returned as a *[FieldError].
func Parse(b []byte) (Marker, error) {
	le := binary.LittleEndian
	if len(b) != Size {
		return Marker{}, fmt.Errorf("marker: %w: %d", ErrSize, len(b))
	}
	if string(b[:len(magic)]) != magic {
		return Marker{}, fmt.Errorf("marker: %w: %q", ErrMagic, b[:len(magic)])
	}
	version := le.Uint16(b[offVersion:])
	if version != plainVersion && version != flagVersion {
		return Marker{}, fmt.Errorf("marker: %w: %d", ErrVersion, version)
	}
	if want, got := le.Uint64(b[offChecksum:]), checksum(b, version); want != got {
		return Marker{}, fmt.Errorf("marker: %w: stored %016x, computed %016x", ErrChecksum, want, got)
	}
	if err := checkUnused(b, version); err != nil {
		return Marker{}, fmt.Errorf("marker: %w", err)
	}
	r := Marker{
		Flags:          le.Uint16(b[offFlags:]),
		Encoding:       le.Uint32(b[offEncoding:]),
		Start:          le.Uint64(b[offStart:]),
		End:            le.Uint64(b[offEnd:]),
		Size:           int64(le.Uint64(b[offSize:])),
		StoredSize:     int64(le.Uint64(b[offStoredSize:])),
		IndexSize:      int64(le.Uint64(b[offIndexSize:])),
		FirstTimestamp: int64(le.Uint64(b[offFirstTimestamp:])),
		MaxTimestamp:   int64(le.Uint64(b[offMaxTimestamp:])),
		Incarnation:    Incarnation(b[offIncarnation:offUploadID]),
		UploadID:       UploadID(le.Uint64(b[offUploadID:])),
		LogHash:        Digest(b[offLogHash:offChecksum]),
		RefID:          RefID(le.Uint64(b[offRefID:])),
	}
	err := r.Validate()
	if version == plainVersion && r.Flags != 0 {
		err = &FieldError{"Flags", fmt.Sprintf("flags %#04x in version %d", r.Flags, version)}
	}
	if err != nil {
		return Marker{}, fmt.Errorf("marker: %w", err)
	}
	return r, nil
}

// checkUnused fails with ErrReserved or ErrEncoding if a field has a value that this
// version of tierfs does not write.
func checkUnused(b []byte, version uint16) error {
	le := binary.LittleEndian
	encoding := le.Uint32(b[offEncoding:])
	size := le.Uint64(b[offStoredSize:])
	flags := le.Uint16(b[offFlags:])
	switch {
	case version == plainVersion && !zero(b[offEncoding:offStart]), version == plainVersion && !zero(b[offStoredSize:]):
		return ErrReserved
	case encoding > lastEncoding:
		return fmt.Errorf("%w: encoding %d", ErrEncoding, encoding)
	case encoding == 0 && size != 0:
		return fmt.Errorf("%w: stored size %d", ErrEncoding, size)
	case version == flagVersion && flags&^knownFlags != 0:
		return fmt.Errorf("%w: flags %#04x", ErrEncoding, flags)
	case version == flagVersion && flags == 0:
		return fmt.Errorf("%w: version %d without a flag", ErrEncoding, version)
	}
	return nil
}

func zero(b []byte) bool { return len(bytes.Trim(b, "\x00")) == 0 }
