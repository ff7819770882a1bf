package logview

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
)

// scanStep is the number of bytes that a search for markers or timestamps reads at a time.
const scanStep = 256 << 10

// Batches is the result of [Prepared.Read].
type Batches struct {
	// Data has whole, verified batches. The first may begin before the requested offset. The caller
	// must not modify it.
	Data []byte
	// Next is the offset after Data.
	Next uint64
	// Aborted has the aborted transactions with records in Data, ascending by FirstOffset.
	Aborted []Aborted
	// Needs is the size of the first batch if it exceeds the limit. Data is then empty.
	Needs int64

	buffer *buffer // has Data; may be nil
}

// Release lets later reads reuse the memory of Data. The caller may omit it, but must not repeat it.
func (b Batches) Release() { b.buffer.release() }

// Request selects the batches of a read.
type Request struct {
	Offset uint64
	// Committed ends the batches at the last stable offset, and asks for the aborted transactions.
	Committed bool
}

// Prepared is a request for which the log has further offsets.
type Prepared struct {
	view    *View
	request Request
	stop    uint64 // the offset before which its batches end
}

// Prepare does the part of a read that needs no memory for its result: it finds the last stable offset,
// and downloads a small piece with the first batch. It returns nil if the log has no further
// records yet. It fails with [ErrBelowStart], with [ErrLost], or with an error of the store.
func (v *View) Prepare(ctx context.Context, r Request) (*Prepared, error) {
	if r.Offset < v.Start {
		return nil, ErrBelowStart
	}
	end, loss := v.readable(r.Offset)
	if r.Offset >= end && lossError(loss) != nil {
		return nil, lossError(loss)
	}

	// A consumer at the end needs the last stable offset too, to know that it is there.
	stop := end
	if r.Committed {
		stable, err := v.stableBeyond(ctx, r.Offset)
		switch {
		case err == nil:
			stop = min(stop, stable)
		case !errors.Is(err, ErrLost): // after a loss, the markers alone decide what is returned
			return nil, err
		}
	}
	if r.Offset >= stop {
		return nil, lossError(loss)
	}

	if err := v.awaitPiece(ctx, r.Offset); err != nil {
		return nil, err
	}
	return &Prepared{v, r, stop}, nil
}

// Read returns up to limit bytes of batches from one segment or piece. It fails with [ErrLost], or with
// an error of the store.
func (p *Prepared) Read(ctx context.Context, limit int64) (Batches, error) {
	v, r, stop := p.view, p.request, p.stop
	end, loss := v.readable(r.Offset)

	got, err := v.read(ctx, r.Offset, stop, limit)
	if err != nil {
		return Batches{}, err
	}
	switch {
	case got.isTooLarge():
		got.buffer.release()
		return Batches{Needs: got.headers[0].Size}, nil
	case len(got.headers) > 0:
	case !got.straddles && (v.log.Compacted || stop < v.stored):
		// The log has no records in this range. The consumer must pass it, or it would never get further.
		last := min(stop-1, r.Offset+math.MaxInt32)
		return Batches{Data: kafka.EmptyBatch(r.Offset, last), Next: last + 1}, nil
	default:
		return Batches{}, lossError(loss)
	}
	if !r.Committed {
		return v.shared.buffers.own(Batches{Data: got.data, Next: got.next()}, got.buffer), nil
	}

	decided, err := v.decide(ctx, got, end)
	if err == nil && len(decided.Data) == 0 {
		err = lossError(loss)
	}
	// The response's last stable offset must not tell the consumer that these batches are the last.
	if err == nil {
		_, err = v.stableBeyond(ctx, got.next())
		if errors.Is(err, ErrLost) {
			err = nil
		}
	}
	if err != nil {
		got.buffer.release()
		return Batches{}, err
	}
	return v.shared.buffers.own(decided, got.buffer), nil
}

// run is a sequence of consecutive batches.
type run struct {
	headers []kafka.Header
	// data has the batches. It is nil if there is only the header of a batch that exceeds the limit.
	data   []byte
	buffer *buffer // has data; nil for a whole piece
	// straddles is set if the next batch begins among the requested offsets, and ends after them.
	straddles bool
}

func (r run) isTooLarge() bool { return len(r.headers) > 0 && r.data == nil }

// next returns the offset after the run, which must have a batch.
func (r run) next() uint64 { return r.headers[len(r.headers)-1].Last + 1 }

// split returns the batches with which data begins, up to a size, and that end before an offset. data
// reaches [kafka.PeekSize] beyond that size, unless it ends with a whole batch.
func split(data []byte, end uint64, limit int64) (r run, err error) {
	for size := int64(0); size < int64(len(data)) && (size == 0 || size < limit); {
		h, err := kafka.ParseHeader(data[size:])
		switch {
		case err != nil:
			return run{}, err
		case h.Last >= end:
			r.straddles = h.First < end
			return r, nil
		case size+h.Size > limit && size > 0:
			return r, nil
		case h.Size > limit:
			return run{headers: []kafka.Header{h}}, nil
		case size+h.Size > int64(len(data)):
			return run{}, fmt.Errorf("%w: the batch at offset %d is incomplete", kafka.ErrCorrupt, h.First)
		}

		size += h.Size
		r.headers = append(r.headers, h)
		r.data = data[:size]
	}
	return r, nil
}

// read returns the first batches that end at or after from, and before end. The range has no loss.
// The result is empty only if there is no such batch.
func (v *View) read(ctx context.Context, from, end uint64, limit int64) (run, error) {
	for p := range v.partsFrom(from) {
		if p.From >= end {
			break
		}

		read := v.readPiece
		if p.Segment != nil {
			read = v.readSegmentOrDetour
		}
		// A segment of the tail may have earlier batches, and later ones of another lineage.
		got, err := read(ctx, p, max(from, p.From), min(end, p.Next), limit)
		if err != nil {
			return run{}, p.failure(from, err)
		}
		if len(got.headers) > 0 || (got.straddles && end <= p.Next) {
			return got, nil
		}
	}
	return run{}, nil
}

// Object identifies a segment or a piece by its first offset, and the one after its last.
type Object struct{ From, Next uint64 }

// ObjectError is the failure to read a segment or a piece.
type ObjectError struct {
	Object Object
	from   uint64
	cause  error
}

// failure returns the error of a read from an offset on.
func (p *part) failure(from uint64, cause error) error {
	return classify(&ObjectError{Object{p.From, p.Next}, max(from, p.From), cause})
}

func (e *ObjectError) Error() string {
	return fmt.Sprintf("offsets %d to %d: %v", e.from, e.Object.Next-1, e.cause)
}

func (e *ObjectError) Unwrap() error { return e.cause }

// classify adds [ErrLost] to an error that a later attempt would not avoid.
func classify(err error) error {
	if isLost(err) && !errors.Is(err, ErrLost) {
		return fmt.Errorf("%w: %w", ErrLost, err)
	}
	return err
}

func isLost(err error) bool {
	// Credentials expire and are renewed, so a refusal is like an outage.
	if errors.Is(err, objstore.ErrAuth) || objstore.IsOutage(err) {
		return false
	}
	return objstore.IsObjectFault(err) || errors.Is(err, catalog.ErrUnusable) || errors.Is(err, kafka.ErrCorrupt) ||
		errors.Is(err, codec.ErrKey) || errors.Is(err, remote.ErrNewerObject)
}
