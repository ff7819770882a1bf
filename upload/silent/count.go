package silent

import (
	"context"
	"errors"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
)

// A count of the pinned bytes reads the whole store. Every mount would repeat that work, so a store
// beyond one of these limits is left to `tierfs gc`.
const (
	maxCountedVolumes = 12
	maxCountRequests  = 400
	maxCountBytes     = 1 << 20 // of objects and of listed keys
)

var errTooLarge = errors.New("the store is too large for a mount to count")

// countPinned returns the usage of all volumes. It may fail with errTooLarge.
func countPinned(ctx context.Context, o catalog.Options, volumes int) (map[string]catalog.Usage, error) {
	if volumes > maxCountedVolumes {
		return nil, errTooLarge
	}
	o.Store = o.Store.WithStore(&objstore.Counting{Store: o.Store, MaxRequests: maxCountRequests, MaxBytes: maxCountBytes, Exceeded: errTooLarge})
	c, err := catalog.Open(ctx, o)
	if err != nil {
		return nil, err
	}
	return c.Usage(ctx)
}
