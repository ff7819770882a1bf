package reader

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/marker"
)

// UploadOf returns the upload that a marker refers to.
func (r *Reader) UploadOf(rec marker.Marker) (remote.Segment, error) {
	partition, err := r.opt.Registry.Lookup(rec)
	if err != nil {
		return remote.Segment{}, err
	}
	return remote.Of(partition, rec), nil
}

// remoteCache returns the reader of uploads through the chunk cache. label names the topic.
func (r *Reader) remoteCache(label string) remote.Cache {
	return remote.Cache{Chunks: r.opt.Cache, Store: r.opt.Store, Tables: r.opt.Tables, Label: label}
}

// Object describes the upload in a segment's marker for the chunk cache, so that it can be
// prefetched.
func (r *Reader) Object(s Segment) (chunkcache.Object, error) {
	return r.describe(s.trustedFor(s.Marker), s.Marker)
}

// describe describes an upload of a segment for the chunk cache. Its batches are located with an
// index, unless [Reader.DropIndexes] was called for the upload.
func (r *Reader) describe(s Segment, from marker.Marker) (chunkcache.Object, error) {
	return r.cacheObject(from, s.Sidecars, s.File.State().unindexed.Load() != uint64(from.UploadID))
}

// errNoLayout means that a remote segment cannot be verified, because its format is unknown.
var errNoLayout = errors.New("cannot verify a remote segment, because the directory's broker is unknown; set mount.layout")

// cacheObject describes a marker's object for the chunk cache, including how to verify its data.
func (r *Reader) cacheObject(rec marker.Marker, b Sidecars, useIndex bool) (chunkcache.Object, error) {
	stored, err := r.UploadOf(rec)
	if err != nil {
		return chunkcache.Object{}, err
	}
	format := segment.Generic
	if rules := r.opt.Broker(); rules != nil {
		format = rules.Format()
	} else if rec.Flags&marker.FlagBlockChecksums == 0 {
		return chunkcache.Object{}, errNoLayout
	}
	var index remote.IndexLoader
	if useIndex {
		index = func(ctx context.Context) ([]int64, error) { return r.Boundaries(ctx, rec, b, format) }
	}
	label := r.opt.TopicOf(b.Dir)
	checksums := func(ctx context.Context, _ remote.Segment) (*segment.BlockChecksums, error) {
		return r.blockChecksums(ctx, rec, label)
	}
	return r.remoteCache(label).VerifiedObject(stored, format, index, checksums), nil
}

// CacheKeys returns the keys under which the chunk cache may have the data, index and block
// checksums of the segment with the marker rec. state is nil if the file has none yet.
func (r *Reader) CacheKeys(state *State, rec marker.Marker) ([]string, error) {
	var keys []string
	for _, from := range slices.Compact([]marker.Marker{rec, state.currentCopy(rec).from}) {
		stored, err := r.UploadOf(from)
		if err != nil {
			return nil, err
		}
		keys = append(keys, stored.CacheKeys()...)
	}
	return keys, nil
}

// PrefetchTarget returns the object that reads of a segment use, and the position of the first record that
// may be as new as since. The position is 0 if Kafka's time index cannot tell.
func (r *Reader) PrefetchTarget(s Segment, since time.Time) (chunkcache.PrefetchTarget, error) {
	from := s.File.State().currentCopy(s.Marker).from
	s = s.trustedFor(from)
	o, err := r.objectOf(s, from)
	if err != nil {
		return chunkcache.PrefetchTarget{}, err
	}
	target := chunkcache.PrefetchTarget{Object: o.Object}
	if since.IsZero() || !s.Sidecars.OK || r.opt.Broker() == nil {
		return target, nil
	}
	// Without usable indexes, the position stays 0.
	_ = r.withTimeIndex(s.Sidecars.Dir, from.Start, func(k segment.KafkaTimes) error {
		if off, err := k.PositionAt(since.UnixMilli()); err == nil && off < o.Size {
			target.Off = off
		}
		return nil
	})
	return target, nil
}

// Uncache drops an upload's table, and its objects from the chunk cache.
func (r *Reader) Uncache(rec marker.Marker) {
	r.opt.Tables.Remove(rec)
	if r.opt.Cache == nil {
		return
	}
	partition, err := r.opt.Registry.Lookup(rec)
	if err != nil {
		return
	}
	r.opt.Cache.Drop(remote.Of(partition, rec).CacheKeys()[0])
	for _, suffix := range []string{bucket.SidecarSuffix, bucket.IndexSuffix, bucket.ChecksumsSuffix} {
		r.opt.Cache.Drop(partition.Key(rec, suffix))
	}
}
