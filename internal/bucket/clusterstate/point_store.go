package clusterstate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
)

var pointFormat = bucket.EnvelopeFormat{Version: 1, MaxStored: 64 << 20, MaxPlain: 512 << 20, Corrupt: ErrCorrupt, Newer: ErrNewer}

// Series identifies the incarnation of a cluster id that a point belongs to. It is 0 as long as the
// cluster has no __consumer_offsets.
type Series uint64

// Series returns the series of the state's points.
func (s *State) Series() Series {
	if s.OffsetsTopic == "" {
		return 0
	}
	return Series(xxh3.HashString(s.OffsetsTopic))
}

// LastRead returns the last time at which a mount can have read the state from Kafka. An unchanged state is
// rarely stored again, but each reading has a point. points are those of the cluster, the oldest first.
func (s *State) LastRead(points []StoredPoint) time.Time {
	for _, p := range slices.Backward(points) {
		if p.Series == s.Series() && p.Ended.After(s.Captured) {
			return p.Ended
		}
	}
	if len(points) > 0 {
		return s.Captured
	}
	return s.Captured.Add(RefreshIntervals * cmp.Or(s.Interval, time.Minute))
}

// StoredPoint is a point as a listing shows it.
type StoredPoint struct {
	objstore.Info
	// Ended is [Point.Ended] in whole milliseconds, or the store's time if the writer's clock was ahead.
	Ended  time.Time
	Series Series
	// Dated is the writer's time. It is later than Ended if its clock was ahead, or the store's behind.
	Dated  time.Time
	Writer uint64 // a digest of the name of the writer's volume
}

// keyTime is the layout of the time in a point's key. The keys sort by it.
const keyTime = "20060102T150405.000Z"

// pointKey has a digest of the writer's name, so that two mounts never write the same key.
func pointKey(dir string, ended time.Time, series Series, writer uint64) string {
	return fmt.Sprintf("%s/%s-%016x-%016x", dir, ended.UTC().Format(keyTime), uint64(series), writer)
}

// parsePoint returns false for an object that is not a point in the directory.
func parsePoint(dir string, o objstore.Info) (StoredPoint, bool) {
	parts := strings.Split(strings.TrimPrefix(o.Key, dir+"/"), "-")
	if len(parts) != 3 {
		return StoredPoint{}, false
	}
	// After an error, the comparison of the keys fails.
	ended, _ := time.Parse(keyTime, parts[0])
	series, _ := strconv.ParseUint(parts[1], 16, 64)
	writer, _ := strconv.ParseUint(parts[2], 16, 64)
	return StoredPoint{o, clock.NotAfter(ended, o.Modified).UTC(), Series(series), ended, writer}, o.Key == pointKey(dir, ended, Series(series), writer)
}

// Key returns the key of a point. volume is the name of the writer's volume.
func (p *Point) Key(prefix, volume string) string {
	return pointKey(bucket.PointDir(prefix, p.State.Cluster), p.Ended, p.State.Series(), xxh3.HashString(volume))
}

// WritePoint stores a point under its [Point.Key], which is new.
func WritePoint(ctx context.Context, store *bucket.Bucket, prefix, volume string, p *Point) error {
	return pointFormat.Put(ctx, store, p.Key(prefix, volume), p.document())
}

// ListPoints returns the points of a cluster, oldest first, and the listing of its lease. The lease
// has no key if there is none.
func ListPoints(ctx context.Context, store objstore.Store, prefix, cluster string) (points []StoredPoint, lease objstore.Info, err error) {
	dir := bucket.PointDir(prefix, cluster)
	leaseKey := bucket.LeaseKey(prefix, cluster)
	err = objstore.EachPage(ctx, store, dir+"/", func(page []objstore.Info) error {
		for _, o := range page {
			if p, ok := parsePoint(dir, o); ok {
				points = append(points, p)
			} else if o.Key == leaseKey {
				lease = o
			}
		}
		return nil
	})
	if err != nil {
		return nil, lease, fmt.Errorf("list the recovery points: %w", err)
	}
	slices.SortStableFunc(points, func(a, b StoredPoint) int { return a.Ended.Compare(b.Ended) })
	return points, lease, nil
}

// IsUnusable reports whether an error of [ReadPoint] concerns only that point, and not the store.
func IsUnusable(err error) bool {
	return objstore.IsObjectFault(err) || errors.Is(err, ErrNewer) || errors.Is(err, codec.ErrKey)
}

// ReadPoint reads a listed point. If the object is unusable, the error wraps [ErrCorrupt] or
// [ErrNewer]. It wraps [objstore.ErrNotFound] if the point has expired since the listing.
func ReadPoint(ctx context.Context, store *bucket.Bucket, listed StoredPoint) (*Point, error) {
	p, err := bucket.GetEnvelope(ctx, pointFormat, store, listed.Key, listed.Size, decodePoint)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", listed.Key, err)
	}

	p.Ended = clock.NotAfter(p.Ended, listed.Ended)
	p.State.place(p.Ended)
	return p, nil
}

// UsablePoints returns a [Timeline.Read] that ignores the points that have expired or are unusable.
func UsablePoints(store *bucket.Bucket) func(context.Context, StoredPoint) (*Point, error) {
	return func(ctx context.Context, listed StoredPoint) (*Point, error) {
		p, err := ReadPoint(ctx, store, listed)
		if errors.Is(err, objstore.ErrNotFound) || IsUnusable(err) {
			return nil, nil
		}
		return p, err
	}
}
