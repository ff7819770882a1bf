package cat

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
)

var (
	// errStopped ends a stream that has reached its end, or whose reader wants no more.
	errStopped = errors.New("the stream has stopped")
	errDamaged = objstore.Fault(errors.New("a batch is damaged"))
)

// chunk is a run of whole, verified batches.
type chunk struct {
	data    []byte
	batches []segment.Batch // with their positions in data
	shift   kafka.Shift     // applies to their producer ids
	buffer  *buffer         // contains data; nil if data is not from the pool
}

func (c *chunk) bytes(b segment.Batch) []byte { return c.data[b.Position : b.Position+b.Size] }

// footprint returns about how many bytes of memory the chunk occupies.
func (c *chunk) footprint() int {
	if c.buffer != nil {
		return blockSize
	}
	return len(c.data) + 256
}

func (c *chunk) release() {
	if c.buffer != nil {
		buffers.Put(c.buffer)
	}
}

// stream reads the batches of a log in order.
type stream struct {
	job *job
	log *catalog.Reader
	// The next batch must end at or after next. The stream ends before the first batch that ends at
	// or after end.
	next, end uint64
	// since is the time in milliseconds that the first batch must reach; 0 once one has.
	since int64
	// unusable is called for a copy of a segment that another copy may replace. It may be nil.
	unusable func(*catalog.Segment, error)

	yield func(*chunk, error) bool
}

// chunks returns the stream's batches. An error is the last element.
func (s *stream) chunks(ctx context.Context) iter.Seq2[*chunk, error] {
	return func(yield func(*chunk, error) bool) {
		s.yield = yield
		err := s.readSegments(ctx)
		if err == nil {
			err = s.readTail(ctx)
		}
		if err != nil && !errors.Is(err, errStopped) {
			yield(nil, err)
		}
	}
}

// deliver yields the wanted batches of a chunk, and takes ownership of the chunk.
func (s *stream) deliver(c *chunk) error {
	stop := slices.IndexFunc(c.batches, func(b segment.Batch) bool { return b.Last >= s.end })
	if stop >= 0 {
		c.batches = c.batches[:stop]
	}
	for len(c.batches) > 0 && (c.batches[0].Last < s.next || c.batches[0].MaxTimestamp/1000 < s.since) {
		s.next = max(s.next, c.batches[0].Last+1)
		c.batches = c.batches[1:]
	}
	if len(c.batches) == 0 {
		c.release()
	} else {
		s.next = c.batches[len(c.batches)-1].Last + 1
		s.since = 0
		if !s.yield(c, nil) {
			return errStopped
		}
	}
	if stop >= 0 || s.next >= s.end {
		return errStopped
	}
	return nil
}

// readSegments reads the log's segments. If one has no intact copy, it asks the catalog for a log
// that has those offsets in another replica's segments, or in the backup.
func (s *stream) readSegments(ctx context.Context) error {
	for {
		bad, cause := s.readChain(ctx)
		if !objstore.IsObjectFault(cause) {
			return cause
		}
		failure := partitionErrorf("offsets %d to %d cannot be read: %w", max(s.next, bad.Start), bad.End, explain(cause))
		// The segments of a compacted log must not be combined with those of another cleaning.
		if s.log.Compacted || s.log.Unlisted || errors.As(cause, new(tooLargeError)) {
			return failure
		}
		other, err := s.log.Without(ctx, bad, cause)
		if err != nil {
			return err
		}
		loss := firstLoss(other, s.next)
		hasLoss := loss != nil && loss.From < s.end
		if other.Compacted || other.Start > s.next || other.End() < s.end || hasLoss {
			return failure
		}
		s.log = other
		s.report(bad, cause)
	}
}

func (s *stream) report(bad *catalog.Segment, cause error) {
	if s.unusable != nil && !errors.As(cause, new(tooLargeError)) {
		s.unusable(bad, cause)
	}
}

func explain(err error) error {
	if errors.Is(err, objstore.ErrNotFound) {
		return fmt.Errorf("the segment was deleted during the read, as retention and compaction do: %w", err)
	}
	return err
}

// cursor is a position in a copy of the first of some segments.
type cursor struct {
	segments []*catalog.Segment
	copy     int
	position int64 // of a batch
	// indexed is set while the position is from an index, and no batch has confirmed it.
	indexed bool
}

// readChain reads the wanted segments, and changes to the next copy of a segment where one is
// unreadable. It returns the segment at which it failed.
func (s *stream) readChain(ctx context.Context) (*catalog.Segment, error) {
	at, err := s.seek(ctx)
	if err != nil || len(at.segments) == 0 {
		return nil, err
	}
	var bad *catalog.Segment
	failures := 0 // at the cursor's position
	err = remote.TryCopies(func() error {
		before := at
		err := s.readFrom(ctx, &at)
		if len(at.segments) != len(before.segments) || at.position != before.position {
			failures = 0
		}
		if objstore.IsObjectFault(err) {
			return fmt.Errorf("%s: %w", at.segments[0].Copies[at.copy].Key(), err)
		}
		return err
	}, func(fault error) bool {
		if at.indexed && errors.Is(fault, errDamaged) { // the index may be wrong instead
			at.position = 0
			at.indexed = false
			failures = 0
			return true
		}
		bad = at.segments[0]
		failures++
		if failures == len(bad.Copies) {
			return false
		}
		s.report(bad, fault)
		at.copy = (at.copy + 1) % len(bad.Copies)
		return true
	})
	return bad, err
}

// readFrom delivers the batches from a cursor on, and advances the cursor.
func (s *stream) readFrom(ctx context.Context, at *cursor) error {
	ahead := s.job.startReadAhead(ctx, s.log, at.segments, at.segments[0].Copies[at.copy], at.position)
	defer ahead.close()
	var rest []byte // the bytes from the cursor on that earlier blocks have left over
	for len(at.segments) > 0 {
		b := ahead.next()
		current := at.segments[0]
		if errors.Is(b.err, remote.ErrNewerObject) { // another copy may have a known encoding
			return objstore.Fault(b.err)
		}
		if b.err != nil {
			return b.err
		}
		c := &chunk{buffer: b.buffer, shift: current.Copies[at.copy].Registration.Shift}
		if len(rest) <= headroom {
			c.data = b.buffer[headroom-len(rest) : headroom+b.size]
			copy(c.data, rest)
		} else {
			c.data = slices.Concat(rest, b.buffer[headroom:headroom+b.size])
			c.buffer = nil
			buffers.Put(b.buffer)
		}
		used, damage := s.verify(c, at)
		rest = append(rest[:0], c.data[used:]...)
		at.position += used
		at.indexed = at.indexed && used == 0
		if err := s.deliver(c); err != nil {
			return err
		}
		if damage != nil {
			return damage
		}
		if at.position == current.Size {
			*at = cursor{segments: at.segments[1:]}
		}
	}
	return nil
}

// verify sets the batches of a chunk whose data begins at the cursor, and returns their size. An
// error concerns the bytes after them.
func (s *stream) verify(c *chunk, at *cursor) (used int64, err error) {
	current := at.segments[0]
	left := current.Size - at.position
	used, err = segment.Check(c.data, s.log.Format(), current.Start, current.End)
	_ = c.index(used, s.log.Format()) // the batches are verified
	switch rest, n := c.data[used:], len(c.batches); {
	case err != nil:
		err = fmt.Errorf("%w near byte %d: %v", errDamaged, at.position+used, err)
	case at.indexed && n > 0 && c.batches[0].Base > s.next && s.since == 0:
		c.batches = nil
		return 0, fmt.Errorf("%w: the index leads to a later offset", errDamaged)
	case used == left:
	case int64(len(c.data)) == left || s.declaredSize(rest) > left-used:
		err = fmt.Errorf("%w: the segment ends inside the batch at byte %d", errDamaged, at.position+used)
	case s.declaredSize(rest) > int64(s.job.MaxBatchSize):
		err = objstore.Fault(tooLargeError{s.job.MaxBatchSize}) // its size field may be damaged
	case n == 1 || (n > 1 && c.batches[n-1].Base != c.batches[n-2].Last+1):
		// No CRC covers a base offset. The last batch waits until the next one confirms their order.
		used = c.batches[n-1].Position
		c.batches = c.batches[:n-1]
	}
	return used, err
}

// index sets the batches from the first size bytes of the data.
func (c *chunk) index(size int64, format segment.Format) error {
	return segment.Headers(bytes.NewReader(c.data), 0, size, format, func(b segment.Batch) error {
		c.batches = append(c.batches, b)
		return nil
	})
}

// declaredSize returns the size of the Kafka batch with which data begins, or 0 if it is unknown.
// Iggy's format limits the size of its batches.
func (s *stream) declaredSize(data []byte) int64 {
	if s.log.Format() != segment.Kafka || len(data) < kafka.PrefixSize {
		return 0
	}
	return kafka.TotalSize(data)
}

func (s *stream) readTail(ctx context.Context) error {
	if s.since > 0 {
		s.next = s.log.SeekTail(max(s.next, s.log.Next), s.since*1000)
	}
	if s.next >= s.end {
		return nil
	}
	err := s.log.ReadTailFrom(ctx, s.next, s)
	if errors.Is(err, catalog.ErrUnusable) {
		return partitionErrorf("offsets %d to %d cannot be read, because the backup of the first one is damaged or was deleted: %w", s.next, s.end-1, err)
	}
	return err
}

// Write delivers one verified batch of the tail.
func (s *stream) Write(batch []byte) (int, error) {
	c := &chunk{data: slices.Clone(batch)}
	if err := c.index(int64(len(batch)), segment.Kafka); err != nil {
		return 0, err
	}
	return len(batch), s.deliver(c)
}
