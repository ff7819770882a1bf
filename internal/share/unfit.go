package share

import (
	"maps"
	"slices"

	"github.com/tierfs/tierfs/marker"
)

// Unfit is the error of adopting several uploads. It has the reason for each one that failed with
// [ErrUnfit], and is never empty.
type Unfit map[marker.UploadID]error

func (u Unfit) Error() string { return u[slices.Min(slices.Collect(maps.Keys(u)))].Error() }

func (u Unfit) Unwrap() error { return ErrUnfit }
