package deletion

import (
	"context"
	"errors"

	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
)

// pointKeys returns the keys of the cluster's recovery points if the volume is its last one. A mount
// that may not read the other volumes cannot tell, and leaves the points.
func (c *Collector) pointKeys(ctx context.Context, v Drained) (keys []string, err error) {
	var unused []objstore.Info
	volumes, err := catalog.Open(ctx, catalog.Options{Store: c.opt.Store, Prefix: v.Prefix, SharePrefix: v.Prefix, Scope: catalog.OfPartitions()})
	if err == nil {
		unused, err = volumes.UnusedPoints(ctx, []*catalog.Volume{volumes.Volume(v.Name)}, false)
	}
	if errors.Is(err, objstore.ErrAuth) || errors.Is(err, codec.ErrKey) {
		return nil, nil
	}
	for _, o := range unused {
		keys = append(keys, o.Key)
	}
	return keys, err
}
