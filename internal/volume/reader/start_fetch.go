package reader

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/marker"
)

// startFileTimeout is how long the download of one start file may take.
const startFileTimeout = 30 * time.Second

// FetchStartFile returns the content of a start file for these offsets of a remote segment, whose
// directory is open as dir. It downloads only what the segment's current start file lacks.
func (r *Reader) FetchStartFile(ctx context.Context, dir int, s Segment, offsets []uint64) (content []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, startFileTimeout)
	defer cancel()
	err = r.WithAnyCopy(ctx, s.File, s.Marker, func(from marker.Marker) error {
		object, err := r.describe(s.trustedFor(from), from)
		if err != nil {
			return err
		}
		saved := r.StartFiles.pagesOf(s.Marker, s.Sidecars)
		content, err = r.StartFiles.Build(dir, s.Marker, r.remoteLog(ctx, object, saved), offsets)
		return err
	})
	return content, err
}

// FetchSeededStartFile is like FetchStartFile for a segment that is being seeded, and therefore has
// no File yet. It leaves no chunks in the cache.
func (r *Reader) FetchSeededStartFile(ctx context.Context, dir int, rec marker.Marker, offsets []uint64) ([]byte, error) {
	object, err := r.cacheObject(rec, Sidecars{}, true)
	if err != nil {
		return nil, err
	}
	defer r.opt.Cache.Drop(object.Key) // the chunks would only displace those of consumers
	return r.StartFiles.Build(dir, rec, r.remoteLog(ctx, object, nil), offsets)
}

// remoteLog reads a remote segment from its start file, or else through the cache, which verifies
// the bytes.
type remoteLog struct {
	ctx    context.Context
	cache  *chunkcache.Cache
	object chunkcache.Object
	saved  *startPages // may be nil
}

func (r *Reader) remoteLog(ctx context.Context, object chunkcache.Object, saved *startPages) remoteLog {
	object.RandomAccess = true
	object.Cold = func() bool { return true }
	return remoteLog{ctx, r.opt.Cache, object, saved}
}

func (l remoteLog) ReadAt(p []byte, off int64) (int, error) {
	if l.saved != nil && l.saved.readAt(p, off) {
		return len(p), nil
	}
	if err := l.cache.ReadAt(l.ctx, l.object, p, off); err != nil {
		return 0, err
	}
	return len(p), nil
}
