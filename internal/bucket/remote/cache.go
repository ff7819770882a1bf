package remote

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Cache reads uploads through a chunk cache. The cache keeps the served bytes, so a hit costs the
// same in every encoding and with every shift.
type Cache struct {
	Chunks *chunkcache.Cache
	Store  *bucket.Bucket // supplies the keys; the chunk cache sends requests to its own store
	Tables *Tables        // may be nil
	Label  string         // see chunkcache.Object.Label
}

// A ChecksumLoader returns the block checksums of a segment, like [Cache.BlockChecksums].
type ChecksumLoader func(context.Context, Segment) (*segment.BlockChecksums, error)

// VerifiedObject is [Cache.Object] with verification: by block checksums if the segment has them,
// and else by the checksums of its batches. Only a segment in the generic format may have neither.
// index is nil if no index may be used.
func (c Cache) VerifiedObject(s Segment, format segment.Format, index IndexLoader, checksums ChecksumLoader) chunkcache.Object {
	o := c.Object(s)
	switch {
	case s.hasBlockChecksums() && s.Shift == 0: // with a shift, o applies the checksums itself
		o.LoadChecksums = func(ctx context.Context) (chunkcache.BlockChecksums, error) {
			sums, err := checksums(ctx, s)
			if err != nil {
				return chunkcache.BlockChecksums{}, err
			}
			return chunkcache.BlockChecksums{Starts: sums.Starts(), Check: sums.Check, Cost: sums.Cost()}, nil
		}
	case !s.hasBlockChecksums() && format != segment.Generic:
		o = c.withBatchChecks(o, s, format, index)
	}
	return o
}

// Object describes a segment for the chunk cache. The result verifies nothing but the block
// checksums of an attached segment.
func (c Cache) Object(s Segment) chunkcache.Object {
	o := chunkcache.Object{Key: s.cacheKey(), Size: s.Marker.Size, Label: c.Label}
	reader := &Reader{segment: s, store: c.Store, tables: c.Tables}
	switch {
	case s.Shift != 0 && s.hasBlockChecksums():
		blocks := &verifiedBlocks{Segment: s, store: c.Store, reader: reader}
		o.GetFrom = (&servedRanges{Segment: s, content: blocks.get}).get
	case s.Shift != 0:
		o.GetFrom = (&servedRanges{Segment: s, content: reader.getFrom}).get
	case s.Marker.Encoding != Plain:
		o.Get = reader.getFrom
	}
	return o
}

// CacheKeys returns the keys under which a chunk cache may have the segment, its index and its
// block checksums, in this order.
func (s Segment) CacheKeys() []string {
	return []string{s.cacheKey(), s.index().key, s.blockChecksums().key}
}

// Index returns the uploaded index of a segment whose marker counts an index.
func (c Cache) Index(ctx context.Context, s Segment) ([]byte, error) {
	return c.readPart(ctx, s, s.index())
}

// BlockChecksums returns the uploaded block checksums of a segment with
// marker.FlagBlockChecksums. It fails with objstore.ErrBadObject if they are invalid twice.
func (c Cache) BlockChecksums(ctx context.Context, s Segment) (*segment.BlockChecksums, error) {
	part := s.blockChecksums()
	for try := 0; ; try++ {
		raw, err := c.readPart(ctx, s, part)
		if err != nil {
			return nil, err
		}
		sums, err := segment.ParseBlockChecksums(raw, s.Marker.Size, s.Marker.LogHash)
		if err == nil {
			return sums, nil
		}
		c.Chunks.Drop(part.key) // the cache cannot verify these bytes itself
		if try > 0 {
			return nil, fmt.Errorf("%w: %s: %w", objstore.ErrBadObject, part.key, err)
		}
	}
}

// readPart reads a sidecar file. The cache is told that the object ends with that file, so that it
// fetches none of the files that follow. The read has the priority of a lookup, which may be waiting
// for the file.
func (c Cache) readPart(ctx context.Context, s Segment, p part) ([]byte, error) {
	o := chunkcache.Object{Key: p.key, Size: p.offset + p.size, Label: c.Label}
	if s.Marker.Encoding != Plain {
		o.Get = (&encodedSidecar{segment: s, store: c.Store}).get
	}
	raw := make([]byte, p.size)
	_, err := c.Chunks.Lookup(ctx, o, raw, p.offset)
	return raw, err
}

// encodedSidecar serves the ranges of an encoded sidecar object from one download.
type encodedSidecar struct {
	segment Segment
	store   *bucket.Bucket
	content atomic.Pointer[[]byte]
}

func (e *encodedSidecar) get(ctx context.Context, via objstore.Store, off, n int64) (io.ReadCloser, error) {
	if e.content.Load() == nil {
		content, err := e.segment.readEncodedSidecar(ctx, e.store, via)
		if err != nil {
			return nil, err
		}
		e.content.Store(&content)
	}
	b, err := part{e.segment.Stem + bucket.SidecarSuffix, off, n}.in(*e.content.Load())
	if err != nil {
		return nil, err
	}
	return io.NopCloser(bytes.NewReader(b)), nil
}
