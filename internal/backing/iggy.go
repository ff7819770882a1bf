package backing

import (
	"errors"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/marker"
)

// IggyMetadata returns the files of [iggy.Metadata], provided that the root's owner could read them.
func IggyMetadata(root int) (map[string][]byte, error) {
	owner, err := OwnerOf(root)
	if err != nil {
		return nil, err
	}
	return iggy.Metadata(root, owner)
}

// IggyFirstTimestamp returns the time of a segment's first message, in microseconds, whether the
// segment is local or evicted. It returns 0 if the segment is gone or does not begin with a whole
// batch.
func IggyFirstTimestamp(dir int, start uint64) (first int64, err error) {
	name := SegmentName(start)
	fd, err := linux.Open(dir, name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, fs.ErrNotExist) {
		rec, _ := marker.Read(dir, RemoteName(name)) // zero without a marker
		return rec.FirstTimestamp, nil
	}
	if err != nil {
		return 0, err
	}
	f := os.NewFile(uintptr(fd), name)
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	err = segment.Headers(f, 0, info.Size(), segment.Iggy, func(b segment.Batch) error {
		first = b.FirstTimestamp
		return io.EOF // ends the walk
	})
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		return 0, failed
	}
	return first, nil
}
