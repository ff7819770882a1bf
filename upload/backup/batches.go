package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

const (
	// Reads grow from minRead to maxRead bytes, because most partitions have few new bytes.
	minRead = 16 << 10
	maxRead = 1 << 20
	// maxBatch bounds the memory that a corrupt length field can cost. By default a broker refuses
	// requests of more than 100 MiB.
	maxBatch = 256 << 20
)

// batch is a verified record batch.
type batch struct {
	segment.Batch
	data []byte // valid until the next read
}

func (b batch) epoch() int32 { return kafka.LeaderEpoch(b.data) }

func (b batch) crc() uint32 { return kafka.BatchCRC(b.data) }

func (b batch) isOutsideTransactions() bool {
	role, _, err := kafka.RoleOf(b.data)
	return err == nil && role == kafka.Outside
}

// batchReader reads the batches of a segment in order.
type batchReader struct {
	file     File
	position int64  // of the next batch
	lowest   uint64 // the lowest offset that the next batch may have
	buf      []byte
	window   []byte // the part of buf that has the file's bytes from position on
	readSize int64
}

// seek positions the reader at or before the batch with an offset. hint is the position of an earlier
// batch, or zero. Neither it nor the offset index is trusted without a valid batch in that place.
func (r *batchReader) seek(base, offset uint64, hint cursor) {
	try := func(position int64) bool {
		r.position = position
		r.lowest = base
		r.window = nil
		b, err := r.peek()
		return err == nil && b.Base <= offset
	}
	near := hint.segment == base && hint.offsets.from <= offset && offset <= hint.offsets.next
	if near && hint.position > 0 && try(hint.position) {
		return
	}
	if position := r.file.Near(offset); position <= 0 || !try(position) {
		r.position = 0
		r.lowest = base
		r.window = nil
	}
}

// peek verifies and returns the next batch. The error is io.EOF at the end of the file.
func (r *batchReader) peek() (batch, error) {
	b, err := r.verify()
	if err != nil {
		r.window = nil // a flush may change these bytes
	}
	return b, err
}

// skip advances past the batch that peek has returned.
func (r *batchReader) skip(b batch) {
	r.position += b.Size
	r.lowest = b.Last + 1
	r.window = r.window[b.Size:]
}

func (r *batchReader) verify() (b batch, err error) {
	if err := r.fill(kafka.PrefixSize); err != nil {
		return b, err
	}
	size := kafka.TotalSize(r.window)
	if size < kafka.PrefixSize || size > maxBatch {
		return b, fmt.Errorf("%w: a length of %d bytes", segment.ErrNotBatch, size)
	}
	if err := r.fill(size); err != nil {
		return b, err
	}
	b.data = r.window[:size]
	covered, err := segment.Check(b.data, segment.Kafka, r.lowest, math.MaxInt64)
	if err == nil && covered < size {
		err = segment.ErrNotBatch
	}
	if err != nil {
		return b, err
	}
	err = segment.Headers(bytes.NewReader(b.data), 0, size, segment.Kafka, func(h segment.Batch) error {
		b.Batch = h
		return nil
	})
	b.Position = r.position
	return b, err
}

// fill makes the window at least n bytes long.
func (r *batchReader) fill(n int64) error {
	if int64(len(r.window)) >= n {
		return nil
	}
	size, err := r.file.Size()
	switch left := size - r.position; {
	case err != nil:
		return err
	case left <= 0:
		return io.EOF
	case left < n:
		return segment.ErrTorn
	}
	r.readSize = min(max(2*r.readSize, minRead), maxRead)
	want := min(max(n, r.readSize), size-r.position)
	if int64(cap(r.buf)) < want {
		r.buf = make([]byte, want)
	}
	got, err := r.file.ReadAt(r.buf[:want], r.position)
	r.window = r.buf[:got]
	if int64(got) >= n {
		return nil
	}
	if errors.Is(err, io.EOF) { // truncated just now
		return segment.ErrTorn
	}
	return err
}

// rewritten reports whether the log has another batch in the place of the one with which the
// replica's last piece ends. It reads the log only if the high watermark has changed since the last
// call.
func (r *replica) rewritten(ctx context.Context) bool {
	l := r.log
	if len(r.Pieces) == 0 || r.LastCRC == 0 || r.verified == l.Watermark {
		return false
	}
	last := r.Pieces[len(r.Pieces)-1].Next - 1
	i := l.segmentOf(last)
	if last >= l.Watermark || i < 0 || l.Segments[i].Uploaded || (l.Compacted && i+1 < len(l.Segments)) {
		r.verified = 0
		r.durable = r.durable && l.Watermark == 0
		return false
	}
	file, err := l.Segments[i].Open(ctx)
	if err != nil {
		return false
	}
	defer file.Close() // read-only
	reader := batchReader{file: file}
	reader.seek(l.Segments[i].Base, last, r.last)
	for ctx.Err() == nil {
		b, err := reader.peek()
		if err != nil { // no evidence: the kernel may still have the bytes
			return false
		}
		if b.Last >= last {
			r.verified = l.Watermark
			r.last = cursor{l.Segments[i].Base, b.Position, span{b.Base, b.Last + 1}}
			same := b.Last == last && b.crc() == r.LastCRC
			r.durable = r.durable || same
			return !same
		}
		reader.skip(b)
	}
	return false
}
