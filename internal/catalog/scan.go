package catalog

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket/remote"
)

// logObject is a segment in the store whose batch headers are read.
type logObject struct {
	size int64
	log  io.ReaderAt
	// index returns the segment's offset index, which says where batches start.
	index func() ([]byte, error)
}

// header is what the headers of Kafka's batches and of its older messages have in common.
type header struct {
	base  uint64
	size  int64 // of the whole batch, in bytes
	epoch int32 // -1: the batch is older than epochs
}

// headerBytes includes all fields of a [header], and the magic.
const headerBytes = kafka.MagicAt + 1

func (s logObject) header(at int64) (header, error) {
	var b [headerBytes]byte
	if _, err := s.log.ReadAt(b[:], at); err != nil {
		return header{}, fmt.Errorf("batch at %d: %w", at, err)
	}
	h := header{
		base:  binary.BigEndian.Uint64(b[:]),
		size:  kafka.TotalSize(b[:]),
		epoch: kafka.LeaderEpoch(b[:]),
	}
	if h.size < headerBytes {
		return header{}, fmt.Errorf("batch at %d: %w: the length field is invalid", at, segment.ErrNotBatch)
	}
	if at+h.size > s.size {
		return header{}, fmt.Errorf("batch at %d: %w: %d bytes", at, segment.ErrTorn, h.size)
	}
	return h, nil
}

// epochScan collects the first offset of each epoch.
type epochScan struct{ found kafka.Epochs }

func (e *epochScan) see(h header) {
	if h.epoch >= 0 && (len(e.found) == 0 || h.epoch > e.found[len(e.found)-1].Epoch) {
		e.found = append(e.found, kafka.Epoch{Epoch: h.epoch, Start: h.base})
	}
}

// epochsOf returns the epochs of consecutive segments. Only a few headers have to be read, because
// epochs never decrease: all batches between two batches with the same epoch have that epoch too.
func epochsOf(segments []logObject) (kafka.Epochs, error) {
	e := &epochScan{}
	if len(segments) == 0 {
		return nil, nil
	}
	first, err := segments[0].header(0)
	if err != nil {
		return nil, err
	}
	last, err := segments[len(segments)-1].header(0)
	if err != nil {
		return nil, err
	}
	e.see(first)
	if err := e.scanSegments(segments, first, last); err != nil {
		return nil, err
	}
	return e.found, e.scanSegment(segments[len(segments)-1])
}

// scanSegments records the epoch changes from the first batch of the first segment to the first
// batch of the last segment.
func (e *epochScan) scanSegments(segments []logObject, first, last header) error {
	switch {
	case len(segments) < 2 || first.epoch == last.epoch:
		return nil
	case len(segments) == 2:
		err := e.scanSegment(segments[0])
		e.see(last)
		return err
	}
	half := len(segments) / 2
	middle, err := segments[half].header(0)
	if err == nil {
		err = e.scanSegments(segments[:half+1], first, middle)
	}
	if err == nil {
		err = e.scanSegments(segments[half:], middle, last)
	}
	return err
}

// scanSegment records the epoch changes in one segment.
func (e *epochScan) scanSegment(s logObject) error {
	index, err := s.index()
	if err != nil {
		return err
	}
	starts, err := segment.Boundaries(index, s.size, segment.Kafka)
	if err != nil || len(starts) == 0 || starts[0] != 0 {
		starts = append([]int64{0}, starts...) // without an index the walk begins at the segment's start
	}
	first, err := s.header(0)
	if err != nil {
		return err
	}
	final := starts[len(starts)-1]
	last, err := s.header(final)
	if err != nil {
		return err
	}
	e.see(first)
	if err := e.scanIndexed(s, starts, first, last); err != nil {
		return err
	}
	return e.walk(s, final, s.size)
}

// scanIndexed records the epoch changes between batches whose positions are known.
func (e *epochScan) scanIndexed(s logObject, starts []int64, first, last header) error {
	switch {
	case len(starts) < 2 || first.epoch == last.epoch:
		return nil
	case len(starts) == 2:
		err := e.walk(s, starts[0], starts[1])
		e.see(last)
		return err
	}
	half := len(starts) / 2
	middle, err := s.header(starts[half])
	if err == nil {
		err = e.scanIndexed(s, starts[:half+1], first, middle)
	}
	if err == nil {
		err = e.scanIndexed(s, starts[half:], middle, last)
	}
	return err
}

// walk reads every batch header from one position to another.
func (e *epochScan) walk(s logObject, from, to int64) error {
	for from < to {
		h, err := s.header(from)
		if err != nil {
			return err
		}
		e.see(h)
		from += h.size
	}
	return nil
}

// block is the size in bytes of a GET for batch headers. With usual batch sizes, a block contains
// several headers.
const block = 16 << 10

// objectReader reads a stored segment in blocks, of which it keeps the last one.
type objectReader struct {
	ctx  context.Context
	from *remote.Reader
	size int64

	at     int64
	kept   []byte
	failed error // of the last request that failed
}

func (r *objectReader) ReadAt(p []byte, off int64) (int, error) {
	if off < 0 || off+int64(len(p)) > r.size {
		return 0, segment.ErrTorn
	}
	if off < r.at || off+int64(len(p)) > r.at+int64(len(r.kept)) {
		b, err := r.from.ReadRange(r.ctx, off, min(max(block, int64(len(p))), r.size-off))
		if err != nil {
			r.failed = err
			return 0, err
		}
		r.at = off
		r.kept = b
	}
	return copy(p, r.kept[off-r.at:]), nil
}

// seeBatches records the epochs of whole batches, up to the first invalid one.
func (e *epochScan) seeBatches(data []byte) {
	in := bufio.NewReader(bytes.NewReader(data))
	for {
		h, err := kafka.PeekHeader(in)
		if err != nil {
			return
		}
		e.see(header{base: h.First, epoch: h.Epoch})
		_, _ = in.Discard(int(h.Size)) // the next header then fails
	}
}
