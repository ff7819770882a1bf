package remote_test

import (
	"testing"

	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
)

func TestTryEach(t *testing.T) {
	for name, tc := range map[string]struct {
		copies  []error // the result of reading each
		want    error
		skipped int
	}{
		"the first is intact": {[]error{nil, objstore.ErrNotFound}, nil, 0},
		"the last is intact":  {[]error{objstore.ErrNotFound, remote.ErrCorrupt, nil}, nil, 2},
		"all are faulty":      {[]error{objstore.ErrArchived, objstore.ErrRange}, objstore.ErrArchived, 2},
		"outage":              {[]error{objstore.ErrNotFound, objstore.ErrTransient, nil}, objstore.ErrTransient, 1},
		"missing key":         {[]error{codec.ErrKey, nil}, codec.ErrKey, 0},
	} {
		skipped := 0
		err := remote.TryEach(tc.copies, func(result error) error { return result }, func(_, _ error) { skipped++ })
		if err != tc.want || skipped != tc.skipped {
			t.Errorf("%s: %v after %d skipped copies", name, err, skipped)
		}
	}
}
