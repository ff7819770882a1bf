package upload

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/sharekey"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/volume/segments"
	"github.com/tierfs/tierfs/internal/volume/sweep"
	"github.com/tierfs/tierfs/objstore"
)

// damageWatch observes the requests of one sweep, and notes the shared partitions in which an
// upload is marked as damaged or an object may be missing.
type damageWatch struct {
	objstore.Store
	partitions map[string]bool // a set of key prefixes
}

// Unwrap implements storevalue.Wrapper.
func (w *damageWatch) Unwrap() objstore.Store { return w.Store }

func (w *damageWatch) List(ctx context.Context, prefix, after string) (objstore.Page, error) {
	page, err := w.Store.List(ctx, prefix, after)
	if dir := sharekey.DirOf(prefix); dir != "" {
		for _, o := range page.Objects {
			w.note(dir, o.Key, sharekey.Bad)
		}
	}
	return page, err
}

// Head is called for a segment only if the sweep has to confirm that its upload is incomplete.
func (w *damageWatch) Head(ctx context.Context, key string) (objstore.Info, error) {
	w.note(sharekey.DirOf(key), key, sharekey.Log)
	return w.Store.Head(ctx, key)
}

func (w *damageWatch) note(dir, key string, kind sharekey.Kind) {
	if k, ok := sharekey.ParseKey(dir, key); ok && k.Kind == kind {
		w.partitions[dir+"/"+k.Partition] = true
	}
}

// replaceUploads repairs segments of the given partitions from other copies. r is the result of a
// sweep that began after the key from. replaceUploads returns r with the segments that stay damaged
// counted as missing. After a repair the sweep's count is stale, so the next pass repeats the same
// keys.
func (k *housekeeper) replaceUploads(ctx context.Context, stored *segments.SweepView, partitions map[string]bool, from string, r sweep.Result) sweep.Result {
	repeat := false
	for _, key := range slices.Sorted(maps.Keys(partitions)) {
		repaired, damaged, err := stored.ReplaceUploads(ctx, key)
		if err != nil && !errors.Is(err, context.Canceled) {
			k.b.opt.Log.Warn("cannot switch segments to other copies; the next comparison retries", "partition", key, "err", err)
		}
		repeat = repeat || repaired > 0
		for _, rec := range damaged {
			reg := stored.Registry()[rec.Incarnation]
			if object := reg.Key(rec, storefmt.LogSuffix); object <= from || object > r.At {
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
