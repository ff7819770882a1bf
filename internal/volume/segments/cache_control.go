package segments

import (
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// CacheKeys returns the keys under which the chunk cache may have the segment's data, index and
// block checksums. A segment that is not uploaded has none.
func (s Segment) CacheKeys() ([]string, error) {
	if !hasObject(s.State) {
		return nil, nil
	}
	var keys []string
	for _, rec := range slices.Compact([]marker.Record{s.Record, s.File.currentCopy(s.Record).from}) {
		partition, err := s.File.v.registry.Lookup(rec)
		if err != nil {
			return nil, err
		}
		keys = append(keys, remote.Of(partition, rec).CacheKeys()...)
	}
	return keys, nil
}

// CachePlace returns the object that reads of an evicted segment use, and the position of the first
// record that may be as new as since. The position is 0 if Kafka's time index cannot tell. ok is
// false if the segment is local or empty.
func (s Segment) CachePlace(since time.Time) (place chunkcache.Place, ok bool, err error) {
	src := s.File.Source()
	defer src.Release()
	if src.local || src.err != nil || src.rec.Size == 0 {
		return place, false, src.err
	}
	src.from = s.File.currentCopy(src.rec).from
	src.ok = s.File.trustsSidecars(src.sidecarLocation, src.from)
	r, err := src.remoteObject()
	if err != nil {
		return place, false, err
	}
	place.Object = r.Object
	if since.IsZero() || !r.ok || s.File.v.Broker() == nil {
		return place, true, nil
	}
	_ = r.withTimeIndex(func(k segment.KafkaTimes) error { // without usable indexes, the position stays 0
		if off, err := k.PositionAt(since.UnixMilli()); err == nil && off < r.Size {
			place.Off = off
		}
		return nil
	})
	return place, true, nil
}

// DropBackingPages removes the clean pages of the segment's backing file from the page cache.
func (s Segment) DropBackingPages() error {
	fd, err := s.File.open(unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return sys.PathError("fadvise", s.Name(), unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED))
}

// currentCopy returns the upload that reads of rec's segment try first.
func (f *File) currentCopy(rec marker.Record) fallback {
	if use := f.use.Load(); use != nil {
		if last := use.fallback.Load(); last != nil && last.of == rec {
			return *last
		}
	}
	return fallback{of: rec, from: rec}
}
