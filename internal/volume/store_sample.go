package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// objectSampleSize is the number of objects that are checked to tell whether a store is the right
// one.
const objectSampleSize = 5

// sampleObjects checks a sample of the objects that the volume's markers refer to, and stops at the
// first object that exists. If evicted is set, it considers only segments without a local copy.
// total is the number of segments to sample from, and checked is the number of requests.
func (o *ownedVolume) sampleObjects(ctx context.Context, evicted bool) (found bool, total, checked int, err error) {
	if o.scanner.Remaining() > 0 { // During the scan, only a positive result is conclusive.
		if found, total, checked, err = o.sampleScannedObjects(ctx, evicted); found || err != nil {
			return found, total, checked, err
		}
		if err := o.scanner.Wait(ctx); err != nil {
			return false, 0, 0, fmt.Errorf("the scan of the backing directory is not complete yet: %w", err)
		}
	}
	return o.sampleScannedObjects(ctx, evicted)
}

// sampleScannedObjects is sampleObjects for the segments that are in the segment table now.
func (o *ownedVolume) sampleScannedObjects(ctx context.Context, evicted bool) (found bool, total, checked int, err error) {
	markers := o.sortedMarkers(evicted)
	for _, rec := range sampleEvenly(markers, objectSampleSize) {
		key, err := o.registry.Key(rec, bucket.LogSuffix)
		if err != nil {
			continue // the incarnation is unknown, so the segment is quarantined
		}
		checked++
		info, err := o.store.Head(ctx, key)
		switch {
		case err == nil && info.Size == remote.StoredSize(rec):
			return true, len(markers), checked, nil
		case err != nil && !errors.Is(err, objstore.ErrNotFound):
			return false, len(markers), checked, err
		}
	}
	return false, len(markers), checked, nil
}

// FirstMissing returns the key of an evicted segment that the store lacks, or "". It checks a
// sample that includes the newest one, which an outdated copy of a store lacks first.
func (o *ownedVolume) FirstMissing(ctx context.Context) (string, error) {
	if err := o.scanner.Wait(ctx); err != nil {
		return "", fmt.Errorf("the scan of the backing directory is not complete yet: %w", err)
	}
	for _, rec := range sampleEvenly(o.sortedMarkers(true), objectSampleSize) {
		key, err := o.registry.Key(rec, bucket.LogSuffix)
		if err != nil {
			continue // the incarnation is unknown, so the segment is quarantined
		}
		if info, err := o.store.Head(ctx, key); err != nil || info.Size != remote.StoredSize(rec) {
			if errors.Is(err, objstore.ErrNotFound) {
				err = nil
			}
			return key, err
		}
	}
	return "", nil
}

// sortedMarkers returns the markers of the segments whose objects should exist, oldest first. If
// evicted is set, it omits the segments that are still local.
func (o *ownedVolume) sortedMarkers(evicted bool) []marker.Marker {
	var all []marker.Marker
	for _, f := range o.table.allFiles() {
		if now := f.snapshot(); now.hasNamedMarker() && (now.state.readRemotely() || !evicted) {
			all = append(all, now.rec)
		}
	}
	slices.SortFunc(all, func(a, b marker.Marker) int {
		return cmp.Or(
			cmp.Compare(a.MaxTimestamp, b.MaxTimestamp),
			cmp.Compare(a.Start, b.Start),
			cmp.Compare(a.UploadID, b.UploadID),
		)
	})
	return all
}

// sampleEvenly picks up to limit evenly spaced markers. It begins with the newest, whose object a
// cleanup would delete last.
func sampleEvenly(all []marker.Marker, limit int) []marker.Marker {
	n := min(len(all), limit)
	out := make([]marker.Marker, n)
	for i := range n {
		out[i] = all[len(all)-1-i*len(all)/n]
	}
	return out
}
