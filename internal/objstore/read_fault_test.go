package objstore_test

import (
	"context"
	"fmt"
	"io"
	"testing"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore"
)

func TestIsObjectFault(t *testing.T) {
	for want, errs := range map[bool][]error{
		true: {
			objstore.ErrNotFound, objstore.ErrArchived, objstore.ErrRange, objstore.ErrChecksum, codec.ErrCorrupt,
			objstore.ErrBadObject, objstore.ErrDigest, objstore.Fault(io.EOF), tail.ErrCorrupt, bucket.ErrManifest, clusterstate.ErrCorrupt,
		},
		false: {
			nil, context.Canceled, context.DeadlineExceeded, io.EOF, io.ErrUnexpectedEOF,
			objstore.ErrTransient, objstore.ErrThrottled, objstore.ErrShort,
			objstore.ErrAuth, objstore.ErrConfig, codec.ErrKey,
			objstore.ErrUnsupported, objstore.ErrInvalid, objstore.ErrExists, objstore.ErrTooLarge,
			chunkcache.ErrClosed, tail.ErrNewer, bucket.ErrNewerManifest, clusterstate.ErrNewer,
		},
	} {
		for _, bare := range errs {
			for _, err := range []error{bare, fmt.Errorf("read k: %w", bare)} {
				if got := objstore.IsObjectFault(err); got != want {
					t.Errorf("IsObjectFault(%v) = %v, want %v", err, got, want)
				}
			}
		}
	}
}
