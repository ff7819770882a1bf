package share

import (
	"maps"
	"slices"

	"github.com/tierfs/tierfs/marker"
)

// NotAdoptableError is the error from adopting several uploads. It contains the reason for each
// upload that failed with [ErrNotAdoptable], and is never empty.
type NotAdoptableError map[marker.UploadID]error

func (u NotAdoptableError) Error() string { return u[slices.Min(slices.Collect(maps.Keys(u)))].Error() }

func (u NotAdoptableError) Unwrap() error { return ErrNotAdoptable }
