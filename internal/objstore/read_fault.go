package objstore

import (
	"context"
	"errors"
)

// ErrDigest means that a downloaded object does not have the digest that its marker records.
var ErrDigest = errors.New("does not match the digest in its marker")

// IsObjectFault reports whether a read failed because its object is unreadable or damaged, or with
// an error from [Fault]. Another object may be readable. The result is false for an outage, an
// interrupted response, a missing encryption key, a later format version and every unknown error.
func IsObjectFault(err error) bool {
	_, marked := errors.AsType[*fault](err)
	return marked || IsUnreadable(err) || IsDamaged(err)
}

// IsUnreadable reports whether the store has responded that an object is missing, archived or too
// short.
func IsUnreadable(err error) bool {
	return errors.Is(err, ErrNotFound) || errors.Is(err, ErrArchived) ||
		errors.Is(err, ErrRange)
}

// IsDamaged reports whether the bytes from the store did not match a checksum, or could not be
// decoded. They may have been damaged in transit.
func IsDamaged(err error) bool {
	return errors.Is(err, ErrChecksum) || errors.Is(err, ErrBadObject) || errors.Is(err, ErrDigest)
}

// IsOutage reports whether a read failed because the store is unavailable or the caller has given
// up. Some errors, such as a missing encryption key, are neither an outage nor an object fault.
func IsOutage(err error) bool {
	return Retryable(err) || errors.Is(err, context.Canceled)
}

// Fault marks an error as an object fault, and keeps its message. It is for errors about an
// object's content, which only the code that parses the content can attribute to the object.
func Fault(err error) error { return &fault{err} }

type fault struct{ error }

func (f *fault) Unwrap() error { return f.error }
