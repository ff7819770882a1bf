package upload

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/sweep"
)

// replaceUploads repairs segments of the given partitions from other copies. r is the result of a
// sweep that began after the key from. replaceUploads returns r with the segments that stay damaged
// counted as missing. After a repair the sweep's count is stale, so the next pass repeats the same
// keys.
func (k *housekeeper) replaceUploads(ctx context.Context, stored *volume.SweepView, partitions map[string]bool, from string, r sweep.Result) sweep.Result {
	repeat := false
	for _, key := range slices.Sorted(maps.Keys(partitions)) {
		repaired, damaged, err := stored.ReplaceUploads(ctx, key)
		if err != nil && !errors.Is(err, context.Canceled) {
			k.b.opt.Log.Warn("cannot switch segments to other copies; the next comparison retries", "partition", key, "err", err)
		}
		repeat = repeat || repaired > 0
		for _, rec := range damaged {
			reg := stored.Registry()[rec.Incarnation]
			if object := reg.Key(rec, bucket.LogSuffix); object <= from || object > r.At {
				continue // another pass counts it
			}
			r.Missing++
			if r.First == "" {
				r.First = reg.Path + "/" + backing.SegmentName(rec.Start)
			}
		}
	}
	if repeat {
		return sweep.Result{At: from, Requests: r.Requests, Objects: r.Objects, Orphans: r.Orphans, Reuploads: r.Reuploads}
	}
	return r
}
