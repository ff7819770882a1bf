package logview

import (
	"context"
	"fmt"
	"math"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/cat"
)

// Record is the place and the time of a record.
type Record struct {
	Offset    uint64
	Timestamp int64 // in milliseconds
}

// FindTime returns the first record whose timestamp is at least since, in milliseconds. It returns nil
// if there is none, or if committed is set and that record is not below the last stable offset. It
// fails with [ErrLost] if the record may be in a gap.
func (v *View) FindTime(ctx context.Context, since int64, committed bool) (*Record, error) {
	found, err := v.findTime(ctx, since)
	if err != nil || found == nil || !committed {
		return found, err
	}

	stable, err := v.stableBeyond(ctx, found.Offset)
	if err != nil || found.Offset >= stable {
		return nil, err
	}
	return found, nil
}

// FindNewest returns the first record with the highest timestamp, or nil. See [View.FindTime].
func (v *View) FindNewest(ctx context.Context, committed bool) (*Record, error) {
	var low, high int64
	for p := range v.partsFrom(v.Start) {
		high = max(high, p.MaxTimestamp)
		if !p.knownTimes {
			high = math.MaxInt64 / 1000
		}
	}

	// The upper bound is exact unless its record was removed, so the bisection usually takes one step.
	var newest *Record
	for since := high; low <= high; since = low + (high-low)/2 {
		found, err := v.findTime(ctx, since)
		switch {
		case err != nil:
			return nil, err
		case found == nil:
			high = since - 1
		default:
			newest, low = found, min(found.Timestamp, high)+1
		}
	}

	if newest == nil || !committed {
		return newest, nil
	}
	return v.FindTime(ctx, newest.Timestamp, committed)
}

// findTime searches the ranges between the losses. It passes a gap only if its records are known to be older.
func (v *View) findTime(ctx context.Context, since int64) (*Record, error) {
	for from := v.Start; ; {
		end, loss := v.readable(from)
		found, err := v.findTimeBetween(ctx, from, end, since)
		if err != nil || found != nil || lossError(loss) == nil {
			return found, err
		}

		if loss.To >= v.stored || v.log.FirstMissing(from, since*1000) <= loss.To {
			return nil, lossError(loss)
		}
		from = loss.To + 1
	}
}

// findTimeBetween searches a range without a loss.
func (v *View) findTimeBetween(ctx context.Context, from, end uint64, since int64) (*Record, error) {
	for p := range v.partsFrom(from) {
		if p.From >= end {
			break
		}
		if p.knownTimes && p.MaxTimestamp < since {
			continue
		}

		first := max(from, p.From)
		if p.Segment != nil && p.Size > indexSpacing {
			x, err := v.index(ctx, p.Segment)
			if err != nil {
				return nil, err
			}
			first = max(first, x.olderBelow(since))
		}

		found, err := v.scanForTime(ctx, first, min(end, p.Next), since)
		if found != nil || err != nil {
			return found, err
		}
	}
	return nil, nil
}

func (v *View) scanForTime(ctx context.Context, from, end uint64, since int64) (*Record, error) {
	for next := from; next < end; {
		got, err := v.read(ctx, next, end, scanStep)
		if err != nil || len(got.headers) == 0 {
			return nil, err
		}

		for _, h := range got.headers {
			if h.MaxTimestamp < since {
				continue
			}
			found, err := v.findInBatch(ctx, h, from, since)
			if found != nil || err != nil {
				return found, err
			}
		}
		next = got.next()
	}
	return nil, nil
}

// findInBatch reads a batch again, because it may be too large for a scan, and decodes it.
func (v *View) findInBatch(ctx context.Context, h kafka.Header, from uint64, since int64) (*Record, error) {
	if h.Role == kafka.Commit || h.Role == kafka.Abort { // a broker also finds markers
		return &Record{h.First, h.MaxTimestamp}, nil
	}
	if h.Size > cat.DefaultMaxBatchSize {
		return nil, fmt.Errorf("%w: the batch at offset %d is too large to be searched for a time", ErrLost, h.First)
	}

	if err := v.shared.decodes.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer v.shared.decodes.Release(1)

	got, err := v.read(ctx, max(from, h.First), h.Last+1, h.Size)
	if err != nil {
		return nil, err
	}
	if got.data == nil {
		return nil, fmt.Errorf("%w: the batch at offset %d has changed", ErrLost, h.First)
	}

	offset, timestamp, ok, err := v.shared.times.Find(got.data, from, since)
	if err != nil {
		return nil, fmt.Errorf("%w: offsets %d to %d cannot be decoded: %w", ErrLost, h.First, h.Last, err)
	}
	if !ok {
		return nil, nil
	}
	return &Record{offset, timestamp}, nil
}
