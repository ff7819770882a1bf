package volume

import (
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/reader"
)

// CacheKeys returns the keys under which the chunk cache may have the segment's data, index and
// block checksums. A segment that is not uploaded has none.
func (s Segment) CacheKeys() ([]string, error) {
	if !hasObject(s.State) {
		return nil, nil
	}
	var state *reader.State
	if use := s.File.use.Load(); use != nil {
		state = &use.read
	}
	return s.File.table.reader.CacheKeys(state, s.Record)
}

// CachePlace returns the object that reads of an evicted segment use, and the position of the first
// record that may be as new as since. The position is 0 if Kafka's time index cannot tell. ok is
// false if the segment is local or empty.
func (s Segment) CachePlace(since time.Time) (target chunkcache.PrefetchTarget, ok bool, err error) {
	src := s.File.ReadLocation()
	defer src.Release()
	if src.local || src.err != nil || src.rec.Size == 0 {
		return target, false, src.err
	}
	target, err = s.File.table.reader.PrefetchTarget(src.segment(), since)
	return target, err == nil, err
}

// DropBackingPages removes the clean pages of the segment's backing file from the page cache.
func (s Segment) DropBackingPages() error {
	fd, err := s.File.open(unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return linux.PathError("fadvise", s.Name(), unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED))
}
