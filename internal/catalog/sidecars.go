package catalog

import (
	"context"
	"errors"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Sidecars returns the served index files of a segment by suffix, from any copy, or rebuilt from
// its records. It fails with ErrUnusable if neither can be read. It may be called in parallel.
func (r *Reader) Sidecars(ctx context.Context, i int) (map[string][]byte, error) {
	s := r.Segments[i]
	if r.Layout == layout.Iggy {
		return r.iggySidecars(ctx, s)
	}
	files, cause := r.copies.storedSidecars(ctx, s)
	if !errors.Is(cause, errSidecar) {
		return files, cause
	}
	indexes, err := r.Transactions.rebuildIndexes(ctx, i)
	if err != nil {
		return nil, err
	}
	r.add(SidecarRebuilt, s.Start, s.End, "the index files of offsets %d to %d were rebuilt from the records: %v", s.Start, s.End, cause)
	files = map[string][]byte{bucket.IndexSuffix: indexes.Offset, bucket.TimeIndexSuffix: indexes.Time}
	if len(indexes.Aborted) > 0 {
		files[bucket.TxnIndexSuffix] = indexes.Aborted
	}
	return files, nil
}

// ListSidecars describes the files that [Reader.Sidecars] returns, and fails like it. It reads only
// the end of the preferred sidecar object if it can. The result then differs from that of
// Reader.Sidecars if the rest of that object is damaged, or if an index has to be rebuilt.
func (r *Reader) ListSidecars(ctx context.Context, i int) (map[string]remote.SidecarInfo, error) {
	c := r.Segments[i].Copies[0]
	at := slices.IndexFunc(c.sidecars, func(s sidecar) bool { return s.suffix == bucket.SidecarSuffix && s.size > 0 })
	if at >= 0 && c.Registration.Shift == 0 { // a shift changes the files
		infos, err := c.segment().ListSidecar(ctx, r.c.opt.Store, c.sidecars[at].size)
		delete(infos, bucket.ChecksumsSuffix)
		if err == nil || objstore.IsOutage(err) {
			return infos, err
		}
	}
	files, err := r.Sidecars(ctx, i)
	return remote.DescribeSidecars(files), err
}

// TailSidecars is [Reader.Sidecars] for the segment of a [TailPart]. It returns no files if they are
// lost.
func (r *Reader) TailSidecars(ctx context.Context, s *Segment) (map[string][]byte, error) {
	files, err := r.copies.storedSidecars(ctx, s)
	if errors.Is(err, errSidecar) {
		return nil, nil
	}
	return files, err
}

// HasSidecars reports whether the listing has shown an object with index files of the copy.
func (c *Copy) HasSidecars() bool { return len(c.sidecars) > 0 }

// SidecarMemory estimates the bytes of memory that [Reader.Sidecars] needs for the segment.
func (s *Segment) SidecarMemory() int64 {
	c := s.Copies[0]
	var stored int64
	for _, one := range c.sidecars {
		stored += one.size
	}
	decoded := max(stored, c.Marker.IndexSize*5/2) // a time index has entries of 12 bytes instead of 8
	if c.Marker.Encoding == remote.Plain {
		return decoded
	}
	return stored + decoded
}
