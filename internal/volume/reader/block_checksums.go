package reader

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// rebuildBackoff is how long a failure to rebuild a segment's block checksums is remembered.
const rebuildBackoff = time.Hour

// blockChecksums returns the block checksums of an unverified segment, whose marker has
// marker.FlagBlockChecksums. If the uploaded checksums are missing or damaged, it rebuilds them
// from the whole object.
func (r *Reader) blockChecksums(ctx context.Context, rec marker.Marker, label string) (*segment.BlockChecksums, error) {
	stored, err := r.UploadOf(rec)
	if err != nil {
		return nil, err
	}
	checksums, err := r.remoteCache(label).BlockChecksums(ctx, stored)
	if !objstore.IsObjectFault(err) {
		return checksums, err
	}
	key := stored.Key()
	if at, failed := r.rebuildFailed.Load(key); failed && time.Since(at.(time.Time)) < rebuildBackoff {
		return nil, err
	}
	r.opt.Log.Warn("the block checksums of a segment are missing or damaged; rebuilding them from the whole object", "object", key, "err", err)
	rebuilt, readErr := stored.RebuildBlockChecksums(ctx, r.opt.Store)
	if rebuilt == nil && readErr == nil {
		r.rebuildFailed.Store(key, time.Now())
		return nil, err
	}
	return rebuilt, readErr
}
