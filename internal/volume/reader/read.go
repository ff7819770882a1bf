package reader

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// ReadAt reads a remote segment, like io.ReaderAt. It fills all of p, or returns fewer bytes and
// io.EOF at the end of the segment. After any other error it returns no data. The error is
// [coldread.ErrUnavailable] if the store did not deliver the data in time.
func (r *Reader) ReadAt(ctx context.Context, s Segment, p []byte, off int64) (int, error) {
	if off >= s.Marker.Size {
		return 0, io.EOF
	}
	var eof error
	if rest := s.Marker.Size - off; int64(len(p)) > rest {
		p = p[:rest]
		eof = io.EOF
	}
	if r.opt.Cache == nil {
		return 0, fmt.Errorf("%w: no store is configured", coldread.ErrUnavailable)
	}
	err := r.withAnyCopy(ctx, s.File, s.Marker, waitingRead{s.File, p, off}, func(from marker.Marker) error {
		return r.readUpload(ctx, s, from, p, off)
	})
	if err != nil {
		return 0, err
	}
	return len(p), eof
}

// readUpload reads from one upload. It uses the local index, and retries with the uploaded index if
// the data fails verification.
func (r *Reader) readUpload(ctx context.Context, s Segment, from marker.Marker, p []byte, off int64) error {
	s = s.trustedFor(from)
	err := r.read(ctx, s, from, p, off)
	indexMayBeWrong := s.Sidecars.OK && errors.Is(err, objstore.ErrBadObject)
	if indexMayBeWrong && r.useUploadedIndex(ctx, s, from, waitingRead{s.File, p, off}, err) {
		s.Sidecars.OK = false
		err = r.read(ctx, s, from, p, off)
	}
	return err
}

func (r *Reader) read(ctx context.Context, s Segment, from marker.Marker, p []byte, off int64) error {
	o, err := r.objectOf(s, from)
	if err != nil {
		return err
	}
	if o.prefetch.OnRead != nil {
		o.prefetch.OnRead()
	}
	return r.opt.Cold.Read(ctx, coldread.Request{
		Segment: &s.File.State().Cold, Object: o.Object, Buf: p, Off: off, Backfill: o.prefetch.Backfill, ReadLocal: o.readLocal,
		Partition: o.sidecars.Dir, Predict: o.prefetch.Predict, IsOldest: o.prefetch.IsOldest,
	})
}

// An object describes a remote segment for the chunk cache and for package coldread. It is built
// once and reused by all reads, so that they do not allocate.
type object struct {
	chunkcache.Object
	rec      marker.Marker
	sidecars Sidecars

	prefetch Prefetch
	// readLocal fills b from the start file, if that has the whole range. It is nil if the segment
	// has no start file.
	readLocal func(b []byte, off int64) bool
}

// objectOf returns the object of the upload from, and builds it if the cached one is out of date.
func (r *Reader) objectOf(s Segment, from marker.Marker) (*object, error) {
	state := s.File.State()
	if o := state.object.Load(); o != nil && o.rec == from && o.sidecars == s.Sidecars {
		return o, nil
	}
	described, err := r.describe(s, from)
	if err != nil {
		return nil, err
	}
	o := &object{Object: described, rec: from, sidecars: s.Sidecars}
	if start := r.StartFiles.pagesOf(s.Marker, s.Sidecars); start != nil {
		o.readLocal = start.readAt
	}
	o.prefetch = s.File.Prefetch(from, s.Sidecars)
	o.Next = o.prefetch.Next
	o.Following = o.prefetch.Following
	r.recent.store(state, o)
	return o, nil
}
