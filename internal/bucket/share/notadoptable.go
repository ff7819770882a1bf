package share

import (
	"errors"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/marker"
)

// NotAdoptableError is the error from adopting several uploads. It contains the reason for each
// upload that cannot be adopted or read, and is never empty.
type NotAdoptableError map[marker.UploadID]error

func (u NotAdoptableError) Error() string { return u.first().Error() }

func (u NotAdoptableError) Unwrap() error { return errors.Join(ErrNotAdoptable, u.first()) }

// first returns the reason that the message shows.
func (u NotAdoptableError) first() error { return u[slices.Min(slices.Collect(maps.Keys(u)))] }
