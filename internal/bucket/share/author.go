package share

import (
	"context"

	"github.com/tierfs/tierfs/internal/objstore"
)

// readAuthor returns the volume that wrote a reference, claim or deletion notice; see [VolumeOf].
func readAuthor(ctx context.Context, s objstore.Store, key string, size int64) (volume string, err error) {
	b, err := objstore.ReadAll(ctx, s, key, size)
	return VolumeOf(b), err
}
