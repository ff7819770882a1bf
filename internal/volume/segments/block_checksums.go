package segments

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// blockChecksums returns the block checksums of an unverified segment, whose marker has
// marker.FlagSums. If the uploaded checksums are missing or damaged, it rebuilds them from the
// whole object.
func (v *Volume) blockChecksums(ctx context.Context, rec marker.Record, label string) (*segment.Sums, error) {
	stored, err := v.uploadOf(rec)
	if err != nil {
		return nil, err
	}
	sums, err := v.remoteCache(label).Sums(ctx, stored)
	if !isUploadFault(err) {
		return sums, err
	}
	key := stored.Key()
	if at, failed := v.repairer.rebuildFailed.Load(key); failed && time.Since(at.(time.Time)) < verifiedBackoff {
		return nil, err
	}
	v.log.Warn("the block checksums of a segment are missing or damaged; rebuilding them from the whole object", "object", key, "err", err)
	rebuilt, readErr := stored.RebuildSums(ctx, v.opt.Store)
	if rebuilt == nil && readErr == nil {
		v.repairer.rebuildFailed.Store(key, time.Now())
		return nil, err
	}
	return rebuilt, readErr
}

// withBlockChecksums makes the chunk cache verify the object of an unverified segment with its
// block checksums.
func (v *Volume) withBlockChecksums(o chunkcache.Object, rec marker.Record) chunkcache.Object {
	o.Proof = func(ctx context.Context) (chunkcache.Proof, error) {
		sums, err := v.blockChecksums(ctx, rec, o.Label)
		if err != nil {
			return chunkcache.Proof{}, err
		}
		return chunkcache.Proof{Starts: sums.Starts(), Check: sums.Check, Cost: sums.Cost()}, nil
	}
	return o
}
