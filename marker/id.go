package marker

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strconv"
)

// Incarnation identifies one lifetime of a partition directory. It consists of 128 random bits, and
// a valid value is never zero. The type is comparable.
type Incarnation [16]byte

// NewIncarnation returns a random incarnation. It never fails.
func NewIncarnation() Incarnation {
	for {
		var i Incarnation
		rand.Read(i[:])
		if !i.IsZero() {
			return i
		}
	}
}

// ParseIncarnation is the inverse of [Incarnation.String]. It accepts exactly 32 lower-case hex
// digits that are not all zero, and otherwise fails with a *[FieldError].
func ParseIncarnation(s string) (Incarnation, error) {
	var i Incarnation
	if len(s) != hex.EncodedLen(len(i)) {
		return Incarnation{}, idError("Incarnation", s)
	}
	if _, err := hex.Decode(i[:], []byte(s)); err != nil || i.IsZero() || i.String() != s {
		return Incarnation{}, idError("Incarnation", s)
	}
	return i, nil
}

// IsZero reports whether i is the zero value, which is not a valid incarnation.
func (i Incarnation) IsZero() bool { return i == Incarnation{} }

// String returns 32 lower-case hex digits.
func (i Incarnation) String() string { return hex.EncodeToString(i[:]) }

// UploadID identifies one upload. It consists of 64 random bits, and a valid value is never zero.
// The type is comparable.
type UploadID uint64

// NewUploadID returns a random upload id. It never fails.
func NewUploadID() UploadID { return UploadID(newID()) }

func newID() uint64 {
	for {
		var b [8]byte
		rand.Read(b[:])
		if id := binary.LittleEndian.Uint64(b[:]); id != 0 {
			return id
		}
	}
}

// ParseUploadID is the inverse of [UploadID.String]. It accepts exactly 16 lower-case hex digits
// that are not all zero, and otherwise fails with a *[FieldError].
func ParseUploadID(s string) (UploadID, error) {
	n, err := parseID("UploadID", s)
	return UploadID(n), err
}

func parseID(field, s string) (uint64, error) {
	n, err := strconv.ParseUint(s, 16, 64)
	if err == nil && n != 0 && UploadID(n).String() == s {
		return n, nil
	}
	return 0, idError(field, s)
}

// String returns 16 lower-case hex digits.
func (u UploadID) String() string { return fmt.Sprintf("%016x", uint64(u)) }

// RefID identifies one reference from a volume to a shared object. It consists of 64 random bits,
// and each marker gets a new value. Zero means no reference.
type RefID uint64

// NewRefID returns a random reference id. It never fails.
func NewRefID() RefID { return RefID(newID()) }

// ParseRefID is the inverse of [RefID.String]. It accepts exactly 16 lower-case hex digits that
// are not all zero, and otherwise fails with a *[FieldError].
func ParseRefID(s string) (RefID, error) {
	n, err := parseID("RefID", s)
	return RefID(n), err
}

// String returns 16 lower-case hex digits.
func (h RefID) String() string { return UploadID(h).String() }

func idError(field, s string) error {
	return &FieldError{Field: field, Reason: fmt.Sprintf("cannot be %q", s)}
}
