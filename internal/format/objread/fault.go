package objread

import (
	"errors"

	"github.com/tierfs/tierfs/objstore"
)

// IsObjectFault reports whether a read failed because its object is missing, archived, too short or
// corrupt. A retry would fail too, but another object may be readable. The result is false for an
// outage, an interrupted response, a missing encryption key and every unknown error.
func IsObjectFault(err error) bool {
	return errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrArchived) ||
		errors.Is(err, objstore.ErrRange) || errors.Is(err, objstore.ErrChecksum)
}
