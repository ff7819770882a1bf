package share

import (
	"maps"
	"slices"

	"github.com/tierfs/tierfs/marker"
)

// NotAdoptableError is the error of adopting several uploads. It has the reason for each one that failed with
// [ErrNotAdoptable], and is never empty.
type NotAdoptableError map[marker.UploadID]error

func (u NotAdoptableError) Error() string { return u[slices.Min(slices.Collect(maps.Keys(u)))].Error() }

func (u NotAdoptableError) Unwrap() error { return ErrNotAdoptable }
