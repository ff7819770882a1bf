package objread_test

import (
	"context"
	"fmt"
	"io"
	"testing"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/format/clusterstate"
	"github.com/tierfs/tierfs/internal/format/codec"
	"github.com/tierfs/tierfs/internal/format/keyring"
	"github.com/tierfs/tierfs/internal/format/objread"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/format/tail"
	"github.com/tierfs/tierfs/objstore"
)

func TestIsObjectFault(t *testing.T) {
	for want, errs := range map[bool][]error{
		true: {
			objstore.ErrNotFound, objstore.ErrArchived, objstore.ErrRange, objstore.ErrChecksum, codec.ErrCorrupt,
			objstore.ErrBadObject, objread.ErrDigest, objread.Fault(io.EOF), tail.ErrCorrupt, storefmt.ErrManifest, clusterstate.ErrCorrupt,
		},
		false: {
			nil, context.Canceled, context.DeadlineExceeded, io.EOF, io.ErrUnexpectedEOF,
			objstore.ErrTransient, objstore.ErrThrottled, objstore.ErrShort,
			objstore.ErrAuth, objstore.ErrConfig, keyring.ErrKey,
			objstore.ErrUnsupported, objstore.ErrInvalid, objstore.ErrExists, objstore.ErrTooLarge,
			chunkcache.ErrClosed, tail.ErrNewer, storefmt.ErrNewerManifest, clusterstate.ErrNewer,
		},
	} {
		for _, bare := range errs {
			for _, err := range []error{bare, fmt.Errorf("read k: %w", bare)} {
				if got := objread.IsObjectFault(err); got != want {
					t.Errorf("IsObjectFault(%v) = %v, want %v", err, got, want)
				}
			}
		}
	}
}
