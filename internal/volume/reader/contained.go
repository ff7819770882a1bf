package reader

import (
	"context"
	"errors"
	"fmt"
	"io"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/marker"
)

// CheckContained fails with [segment.ErrOtherBatch] unless a marker's object has every valid batch of the
// backing file that is open as fd. It downloads the object up to the last of these batches.
func (r *Reader) CheckContained(ctx context.Context, fd int, rec marker.Marker) error {
	stored, err := r.UploadOf(rec)
	if err != nil {
		return err
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return linux.PathError("stat", "", err)
	}
	defer linux.FindCold(fd, st.Size).Drop()

	object := lazyBody{open: func() (io.ReadCloser, error) { return stored.Reader(r.opt.Store).Stream(ctx, 0, rec.Size) }}
	defer object.close()
	file := readableParts{ctx, diskpacer.NewReader(ctx, fd)}
	return segment.CheckContained(file, st.Size, r.opt.Broker().Format(), stored.Served(&object))
}

// lazyBody sends its request at the first read.
type lazyBody struct {
	open func() (io.ReadCloser, error)
	body io.ReadCloser
}

func (l *lazyBody) Read(p []byte) (int, error) {
	if l.body == nil {
		body, err := l.open()
		if err != nil {
			return 0, fmt.Errorf("read the object: %w", err)
		}
		l.body = body
	}

	n, err := l.body.Read(p)
	if err != nil && err != io.EOF { // a broken connection must not look like a short object
		err = fmt.Errorf("read the object: %w", err)
	}
	return n, err
}

func (l *lazyBody) close() {
	if l.body != nil {
		_ = l.body.Close() // only read
	}
}

// readableParts reads a file with zeros in place of the pages that the disk cannot read.
type readableParts struct {
	ctx  context.Context
	file io.ReaderAt
}

func (r readableParts) ReadAt(p []byte, off int64) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := r.file.ReadAt(p, off)
	if !errors.Is(err, unix.EIO) {
		return n, err
	}

	const pageSize = 4096
	first := int(pageSize - off%pageSize)
	if len(p) <= first {
		clear(p)
		return len(p), nil
	}
	if n, err := r.ReadAt(p[:first], off); err != nil {
		return n, err
	}
	n, err = r.ReadAt(p[first:], off+int64(first))
	return first + n, err
}
