package tier

import (
	"context"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// sums returns the block checksums that verify the object of a record with marker.FlagSums. If the
// uploaded ones are missing or damaged, it rebuilds them from the segment.
func (v *Volume) sums(ctx context.Context, rec marker.Record, label string) (*segment.Sums, error) {
	partition, err := v.registration(rec)
	if err != nil {
		return nil, err
	}
	sums, err := v.uploadedSums(ctx, partition, rec, label)
	if !isUploadFault(err) {
		return sums, err
	}
	key := partition.Key(rec, source.LogSuffix)
	if at, failed := v.repairer.noSums.Load(key); failed && time.Since(at.(time.Time)) < verifiedBackoff {
		return nil, err
	}
	v.log.Warn("the block checksums of a segment are missing or damaged; rebuilding them from the whole object", "object", key, "err", err)
	var rebuilt segment.SumsWriter
	digest, readErr := partition.CopySegment(ctx, v.opt.Store, rec, &rebuilt)
	if readErr != nil {
		return nil, readErr
	}
	if digest != rec.LogHash {
		v.repairer.noSums.Store(key, time.Now())
		return nil, err
	}
	return segment.ParseSums(rebuilt.Marshal(digest), rec.Size, rec.LogHash)
}

// uploadedSums reads the block checksums from the store. The cache keeps them like any other object.
func (v *Volume) uploadedSums(ctx context.Context, partition source.Registration, rec marker.Record, label string) (*segment.Sums, error) {
	part := partition.Sums(rec)
	for try := 0; ; try++ {
		raw, err := v.readPart(ctx, part, label)
		if err != nil {
			return nil, err
		}
		sums, err := segment.ParseSums(raw, rec.Size, rec.LogHash)
		if err == nil {
			return sums, nil
		}
		v.opt.Cache.Drop(part.Key) // nothing else would find out that it is bad
		if try > 0 {
			return nil, fmt.Errorf("%w: %s: %w", chunkcache.ErrBadObject, part.Key, err)
		}
	}
}

// provedBySums describes the object of a record with marker.FlagSums.
func (v *Volume) provedBySums(o chunkcache.Object, rec marker.Record) chunkcache.Object {
	o.Proof = func(ctx context.Context) (chunkcache.Proof, error) {
		sums, err := v.sums(ctx, rec, o.Label)
		if err != nil {
			return chunkcache.Proof{}, err
		}
		return chunkcache.Proof{Starts: sums.Starts(), Check: sums.Check, Cost: sums.Cost()}, nil
	}
	return o
}
