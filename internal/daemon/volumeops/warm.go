package volumeops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/volume"
)

// WarmCache loads the selected evicted segments into the chunk cache, oldest first, as a replay reads
// them. It fails if not all of them are cached at the end.
func WarmCache(
	ctx context.Context, v *volume.Volume, cache *chunkcache.Cache, settings config.Cache, what admin.CacheRequest, progress func(admin.Progress),
) (admin.WarmResult, error) {
	var result admin.WarmResult
	list, err := selectSegments(ctx, v, what.Paths)
	if err != nil {
		return result, err
	}
	slices.SortStableFunc(list, func(a, b selected) int {
		return cmp.Compare(a.Record.FirstTimestamp, b.Record.FirstTimestamp)
	})
	var places []chunkcache.PrefetchTarget
	var unreadable error // error of the first unreadable segment; the others are still loaded
	topics := config.DecodeTopicFilter(what.Topic)
	for _, s := range list {
		if !topics.Match(s.topic) || endsBefore(s.Segment, what.Since) {
			continue
		}
		switch place, remote, err := s.CachePlace(what.Since); {
		case err != nil:
			unreadable = cmp.Or(unreadable, fmt.Errorf("%s: %w; run `tierfs check --deep`", s.path, err))
		case remote:
			places = append(places, place)
			result.Segments++
			result.Bytes += place.Object.Size - place.Off
		default:
			result.LocalSegments++
		}
	}
	warmed, err := cache.Warm(ctx, places, func(done int64) {
		progress(admin.Progress{Done: done, Total: result.Bytes})
	})
	result.CachedBytes, result.FetchedBytes = warmed.Cached, warmed.Fetched
	if err == nil && result.CachedBytes < result.Bytes {
		err = shortfall(result, warmed.Capacity, cache.Stats().Budget, settings)
	}
	return result, cmp.Or(err, unreadable)
}

// endsBefore reports whether all records of a segment are older than a time. A segment without
// known timestamps counts by its last write.
func endsBefore(s volume.Segment, since time.Time) bool {
	if since.IsZero() {
		return false
	}
	if s.CountsAsUploaded() && s.Record.MaxTimestamp > 0 {
		return time.UnixMicro(s.Record.MaxTimestamp).Before(since)
	}
	use, err := s.File.Usage()
	return err == nil && use.Modified.Before(since)
}

var errTooSmall = errors.New("the data does not fit the chunk cache")

// shortfall names the setting that kept the cache from holding all selected bytes.
func shortfall(r admin.WarmResult, capacity, budget int64, settings config.Cache) error {
	// A chunk file has 0.2 % of checksums and up to 8 KiB of padding, and chunks are loaded whole.
	files := r.Segments + r.Bytes/int64(settings.ChunkSize)
	needed := r.Bytes + r.Bytes/256 + files*(8<<10)
	const mib = 1 << 20
	percent := int64(settings.LowWatermarkPercent)
	size := fmt.Sprintf("%d MiB", (needed+int64(settings.ChunkSize))*100/percent/mib+1)
	var fix string
	switch {
	case needed > capacity && budget < int64(settings.Size):
		fix = fmt.Sprintf("the cache needs %s: raise cache.size_percent and cache.size or free space on the cache's disk", size)
	case needed > capacity:
		fix = fmt.Sprintf("set cache.size to at least %s", size)
	case files > int64(settings.MaxObjects)*percent/100:
		fix = fmt.Sprintf("set cache.max_objects to at least %d", files*100/percent+1)
	default:
		fix = "other reads need part of it: raise cache.size"
	}
	return fmt.Errorf("%w, which keeps %s (cache.low_watermark_percent of %s); %s, then run `tierfs reload`, or select less data",
		errTooSmall, humanize.IBytes(uint64(capacity)), humanize.IBytes(uint64(budget)), fix)
}

// WarmCaches warms the targets one after the other, and adds up the results. It stops at an error.
// The paths of each target replace those in what.
func WarmCaches(ctx context.Context, targets []CacheTarget, what admin.CacheRequest, progress func(admin.Progress)) (admin.WarmResult, error) {
	var sum admin.WarmResult
	for _, t := range targets {
		what.Paths = t.Paths
		r, err := t.Client.WarmCache(ctx, what, func(p admin.Progress) {
			progress(admin.Progress{Done: sum.Bytes + p.Done, Total: sum.Bytes + p.Total})
		})
		sum.Segments += r.Segments
		sum.Bytes += r.Bytes
		sum.CachedBytes += r.CachedBytes
		sum.FetchedBytes += r.FetchedBytes
		sum.LocalSegments += r.LocalSegments
		if err != nil {
			return sum, fmt.Errorf("%s: %w", t.Mountpoint, err)
		}
	}
	return sum, nil
}
