package tier

import (
	"context"
	"fmt"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// sums returns what proves the object of a record with marker.FlagSums. The cache keeps it like any other object.
func (v *Volume) sums(ctx context.Context, rec marker.Record, label string) (*segment.Sums, error) {
	partition, err := v.registration(rec)
	if err != nil {
		return nil, err
	}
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
