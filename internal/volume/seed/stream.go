package seed

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
)

// Stream is a sequence of Kafka's record batches that becomes local segments.
type Stream struct {
	// Write writes the batches, in chunks of any size.
	Write func(io.Writer) error
	// Open has the transactions that are open before the first batch.
	Open []kafka.Transaction
	// Compacted is set if missing offsets are normal. Otherwise a new segment begins after them.
	Compacted bool
	// Base is the base offset of the first segment of a compacted log, unless the first batch begins
	// below it. All other segments begin at their first batch.
	Base uint64
	// Boundaries are further offsets at which a segment begins, ascending.
	Boundaries []uint64
	// MaxBytes limits the size of a segment that has several batches. Zero means Kafka's default.
	MaxBytes int64
}

// Written describes the segments that were made from a [Stream].
type Written struct {
	Starts []uint64 // the base offsets, ascending; empty if the stream had no batch
	Next   uint64   // the offset after the last batch
	Bytes  int64
	Open   []kafka.Transaction // the transactions that are open after the last batch
}

const (
	// defaultSegmentBytes is the default of Kafka's segment.bytes. An index cannot address a batch
	// beyond 2 GiB.
	defaultSegmentBytes = 1 << 30
	streamBuffer        = 256 << 10
)

// WriteStream verifies a stream's batches, and writes them into dir as segments with all their
// index files. It overwrites files of the same names, and neither syncs them nor adds an empty
// active segment. It is meant for [Options.Active] and [Options.Finish].
func (o Options) WriteStream(dir int, s Stream) (Written, error) {
	r, w := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.CloseWithError(s.Write(w))
	}()
	defer func() {
		r.Close() // ends s.Write after a failure
		<-done
	}()
	out := streamWriter{Options: o, Stream: s, dir: dir, in: bufio.NewReaderSize(r, streamBuffer)}
	out.written.Open = s.Open
	for {
		first, err := kafka.PeekHeader(out.in)
		if err == io.EOF {
			return out.written, nil
		}
		if err == nil {
			err = out.writeSegment(first)
		}
		if err != nil {
			return Written{}, err
		}
	}
}

// streamWriter is the state of one call of [Options.WriteStream].
type streamWriter struct {
	Options
	Stream
	dir     int
	in      *bufio.Reader
	written Written
}

// writeSegment writes the segment that begins with the next batch, and then its index files.
func (w *streamWriter) writeSegment(first kafka.Header) error {
	base := first.First
	switch {
	case len(w.written.Starts) > 0 && base < w.written.Next:
		return fmt.Errorf("%w: offset %d follows offset %d", kafka.ErrCorrupt, base, w.written.Next-1)
	case len(w.written.Starts) > 0 && first.Legacy: // a compressed message has only its last offset
		base = w.written.Next
	case len(w.written.Starts) == 0 && (w.Compacted || first.Legacy) &&
		w.Base < base && first.Last-w.Base <= math.MaxInt32:
		base = w.Base
	}
	write := func(f *os.File) error { return w.copyBatches(f, base) }
	if err := w.create(w.dir, backing.SegmentName(base), time.Now(), write); err != nil {
		return err
	}
	w.written.Starts = append(w.written.Starts, base)
	return w.writeIndexes(base)
}

// copyBatches copies batches until the stream ends, or the next one needs a new segment.
func (w *streamWriter) copyBatches(f *os.File, base uint64) error {
	out := bufio.NewWriterSize(f, streamBuffer)
	limit := min(cmp.Or(w.MaxBytes, defaultSegmentBytes), math.MaxInt32)
	for size := int64(0); ; {
		b, err := kafka.PeekHeader(w.in)
		if err != nil && err != io.EOF {
			return err
		}
		roll := b.First != w.written.Next && !b.Legacy && !w.Compacted
		for len(w.Boundaries) > 0 && w.Boundaries[0] <= b.First {
			roll = true
			w.Boundaries = w.Boundaries[1:]
		}
		if err == io.EOF || (size > 0 && (roll || size+b.Size > limit || b.Last-base > math.MaxInt32)) {
			return out.Flush()
		}
		if err := copyBatch(out, w.in, b); err != nil {
			return err
		}
		size += b.Size
		w.written.Bytes += b.Size
		w.written.Next = b.Last + 1
	}
}

// copyBatch copies the next batch from one buffer to the other, without allocating.
func copyBatch(out *bufio.Writer, in *bufio.Reader, b kafka.Header) error {
	for left := b.Size; left > 0; {
		p, err := in.Peek(int(min(left, streamBuffer)))
		if err == io.EOF {
			return fmt.Errorf("%w: the stream ends inside the batch at offset %d", kafka.ErrCorrupt, b.First)
		} else if err != nil {
			return err
		}
		if _, err := out.Write(p); err != nil {
			return err
		}
		n, _ := in.Discard(len(p)) // cannot fail: the bytes are buffered
		left -= int64(n)
	}
	return nil
}

// writeIndexes reads a segment back, which verifies it, and writes its index files.
func (w *streamWriter) writeIndexes(base uint64) error {
	name := backing.SegmentName(base)
	fd, err := linux.Open(w.dir, name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), name)
	indexes, err := kafka.Replay(f, base, w.written.Open)
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	w.written.Open = indexes.Open
	files := map[string][]byte{bucket.IndexSuffix: indexes.Offset, bucket.TimeIndexSuffix: indexes.Time}
	if len(indexes.Aborted) > 0 {
		files[bucket.TxnIndexSuffix] = indexes.Aborted
	}
	for suffix, content := range files {
		if err := w.writeFile(w.dir, segment.FormatBaseOffset(base)+suffix, content, time.Now()); err != nil {
			return err
		}
	}
	return nil
}
