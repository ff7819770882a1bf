package attachdir

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/catalog"
)

// bounds select the batches that have an offset from start to before end, up to the first one whose
// timestamp is later than until.
type bounds struct {
	start, end uint64
	until      int64 // in milliseconds
}

const (
	noTimeLimit = math.MaxInt64
	readBuffer  = 64 << 10
)

// A piece is a sealed segment or the tail of a log.
type piece struct {
	log     *catalog.Reader
	index   int              // in the log's Segments; their number for the tail
	segment *catalog.Segment // nil for the tail
	base    uint64           // no batch of the piece begins below this offset
	size    int64
}

// pieces returns the parts of a log that may have batches within the bounds.
func pieces(l *catalog.Reader, b bounds) (all []piece) {
	if b.start >= b.end {
		return nil
	}
	for i, s := range l.Segments {
		if s.End >= b.start && s.Start < b.end {
			all = append(all, piece{l, i, s, s.Start, s.Size})
		}
	}
	if t := l.Tail; t != nil && t.Next > b.start && t.From < b.end {
		all = append(all, piece{l, len(l.Segments), nil, min(l.Next, t.From), t.Size})
	}
	return all
}

// whole reports whether the piece is a segment whose batches are all within the bounds.
func (p piece) whole(b bounds) bool {
	return p.segment != nil && p.base >= b.start && p.segment.End < b.end && p.maxTimestamp() <= b.until
}

// maxTimestamp returns the highest timestamp of a segment, in milliseconds.
func (p piece) maxTimestamp() int64 { return p.segment.Copies[0].Marker.MaxTimestamp / 1000 }

// sidecarMemory returns the memory for the piece's index files. The tail may need the last segment's.
func (p piece) sidecarMemory() int64 {
	all := p.log.Segments
	if len(all) == 0 {
		return 0
	}
	return all[min(p.index, len(all)-1)].SidecarMemory()
}

// openBefore returns the transactions that are open before the piece's selected batches. Those that
// began before the log start are left out: a later batch of theirs opens them again, and without
// one they have no record that a consumer could see.
func (p piece) openBefore(ctx context.Context, b bounds) ([]kafka.Transaction, error) {
	if p.base <= b.start {
		return nil, nil
	}
	return p.log.Transactions.OpenBefore(ctx, p.index)
}

// read passes the selected batches to use, as the source serves them. use may be called again for
// another copy.
func (p piece) read(ctx context.Context, b bounds, use func(*selection) error) error {
	selected := func(r io.Reader) *selection {
		return &selection{bounds: b, in: bufio.NewReaderSize(r, readBuffer), next: p.base}
	}
	if p.segment != nil {
		// Only the digest of the whole object verifies the offsets, so offsets that do not fit the
		// plan are an error only if the copy is intact.
		var used error
		err := p.log.Read(ctx, p.segment, func(r io.Reader) error {
			used = use(selected(r))
			if used != nil && !errors.Is(used, errInsideBatch) {
				return used
			}
			_, err := io.Copy(io.Discard, r)
			return err
		})
		return cmp.Or(err, used)
	}
	ctx, cancel := context.WithCancel(ctx)
	r, w := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.CloseWithError(p.log.ReadTail(ctx, w))
	}()
	err := use(selected(r))
	cancel()
	r.Close()
	<-done
	return err
}

// errInsideBatch reports a plan that does not fit the log.
var errInsideBatch = errors.New("the plan's end is inside a batch")

// A selection reads the batches of a piece that are within its bounds.
type selection struct {
	bounds
	in   *bufio.Reader
	left int64 // bytes of the current batch that are not read yet

	next         uint64 // the offset after the last batch that was read or skipped
	first        uint64 // the base offset of a segment that begins with the first selected batch
	size         int64  // of the selected batches
	maxTimestamp int64  // of the selected batches; 0 if they have none
	late         bool   // the selection has ended before a batch that is too late
	lateTime     int64  // the highest timestamp of that batch
	skips        bool   // offsets are missing before or in a selected batch, or before the late one

	transactionsEnd uint64 // the offset after the last selected batch or marker of a transaction, or 0
}

func (s *selection) Read(p []byte) (int, error) {
	for s.left == 0 {
		if err := s.nextBatch(); err != nil {
			return 0, err
		}
	}
	n, err := s.in.Read(p[:min(int64(len(p)), s.left)])
	s.left -= int64(n)
	return n, insideBatch(err, s.left)
}

// nextBatch skips or selects the next batch, or returns io.EOF.
func (s *selection) nextBatch() error {
	if s.next >= s.end {
		return io.EOF
	}
	h, err := kafka.PeekHeader(s.in)
	switch {
	case err != nil:
		return err
	case h.Last < s.start:
		s.next = h.Last + 1
		n, err := io.CopyN(io.Discard, s.in, h.Size)
		return insideBatch(err, h.Size-n)
	case h.First >= s.end:
		return io.EOF
	case h.Last >= s.end:
		return fmt.Errorf("%w, which has the offsets %d to %d", errInsideBatch, h.First, h.Last)
	}
	s.skips = s.skips || h.First > max(s.next, s.start)
	if h.MaxTimestamp > s.until {
		s.late = true
		s.lateTime = h.MaxTimestamp
		return io.EOF
	}
	s.skips = s.skips || h.Sparse
	if s.size == 0 {
		s.first = min(h.First, s.start)
	}
	if h.Role != kafka.Outside {
		s.transactionsEnd = h.Last + 1
	}
	s.left = h.Size
	s.next = h.Last + 1
	s.size += h.Size
	s.maxTimestamp = max(s.maxTimestamp, h.MaxTimestamp)
	return nil
}

// insideBatch interprets the error of a read after which the batch has left more bytes.
func insideBatch(err error, left int64) error {
	switch {
	case err != io.EOF:
		return err
	case left > 0:
		return fmt.Errorf("%w: the data ends inside a batch", kafka.ErrCorrupt)
	}
	return nil
}
