package catalog

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/objstore"
)

// ReadTail writes the verified batches of the tail to w, in order, as the queried lineage serves
// them. Each call of w.Write has one whole batch. It writes nothing if the log has no tail. If some
// batches have no intact copy, the error wraps [ErrUnusable], and [Reader.Retry] returns a log that
// reports the loss.
func (r *Reader) ReadTail(ctx context.Context, w io.Writer) error { return r.ReadTailFrom(ctx, 0, w) }

// ReadTailFrom is [Reader.ReadTail] without the batches that end before an offset.
func (r *Reader) ReadTailFrom(ctx context.Context, offset uint64, w io.Writer) error {
	if r.Tail == nil {
		return nil
	}
	t := &tailReader{log: r, parts: r.parts, out: w, in: bufio.NewReader(nil)}
	t.pieces = &pieceFetcher{store: r.c.opt.Store}
	defer t.pieces.discard()
	if n := len(r.Segments); n > 0 {
		t.written = r.Segments[n-1].End + 1
	}
	for _, s := range r.Tail.spans {
		for t.span = (span{max(s.from, offset), s.next}); t.from < t.next; {
			if err := t.advance(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// tailReader is the state of one call of [Reader.ReadTail].
type tailReader struct {
	log *Reader
	// parts are those of a newer log once a part has turned out to be unusable.
	parts   []*part
	span           // the offsets that remain of the current span
	written uint64 // the offset after the previous batch
	out     io.Writer
	failed  error // of out

	pieces *pieceFetcher
	in     *bufio.Reader
	batch  bytes.Buffer
}

// advance reads the next part. If that is unusable, it queries the catalog for others.
func (r *tailReader) advance(ctx context.Context) error {
	p := best(r.parts, r.from)
	if p == nil {
		return fmt.Errorf("the backup of offset %d: %w", r.from, ErrUnusable)
	}
	read := r.readPiece
	before := r.written
	if p.segment != nil {
		read = r.readSegment
	}
	switch err := read(ctx, p); {
	case err == nil:
		r.from = p.next
		return nil
	// The checksum of a segment is known only at its end, so what was written of it may be wrong.
	case r.failed != nil, !errors.Is(err, ErrUnusable), p.segment != nil && r.written != before:
		return err
	}
	retried, err := r.log.Retry(ctx)
	if err != nil {
		return err
	}
	for _, f := range retried.Findings() {
		if f.Kind == BadObject && f.To >= r.log.Next {
			r.log.add(f.Kind, f.From, f.To, "%s", f.Text)
		}
	}
	// The chain may have grown by the segments that have replaced the pieces.
	r.parts = retried.parts
	for _, s := range retried.Segments {
		if s.End >= r.from && s.End < retried.partsFrom && (s.complete || !retried.Compacted) {
			r.parts = append(r.parts, segmentPart(s))
		}
	}
	slices.SortStableFunc(r.parts, compareParts)
	return nil
}

// readPiece writes the wanted batches of a piece. It fails with ErrUnusable after it has rejected
// the piece.
func (r *tailReader) readPiece(ctx context.Context, p *part) error {
	store := r.log.c.opt.Store
	data, err := r.pieces.fetch(ctx, p, r.parts, r.next)
	if err == nil {
		err = r.copyBatches(bytes.NewReader(data), p)
	}
	switch {
	case err == nil, r.failed != nil:
		return err
	case errors.Is(err, objstore.ErrNotFound): // a merge or an uploaded segment may have replaced it
		if err := p.of.backup.reload(ctx, store, p.of.view); err != nil {
			return err
		}
		fallthrough
	case errors.Is(err, objstore.ErrArchived):
		r.log.rejectKey(p.pack(), fmt.Errorf("%s: %w", p.pack(), err))
	case objstore.IsObjectFault(err), errors.Is(err, kafka.ErrCorrupt):
		r.log.rejectKey(p.name(), fmt.Errorf("%s: %w", p.pack(), err))
	default:
		return err
	}
	return ErrUnusable
}

// readSegment writes the wanted batches of a segment, all from one copy.
func (r *tailReader) readSegment(ctx context.Context, p *part) error {
	before := r.written
	return r.log.Read(ctx, p.segment, func(from io.Reader) error {
		if r.written != before {
			return fmt.Errorf("offsets %d to %d: %w", p.segment.Start, p.segment.End, ErrUnusable)
		}
		return r.copyBatches(from, p)
	})
}

// copyBatches verifies all batches of a part, and writes those that continue the tail.
func (r *tailReader) copyBatches(from io.Reader, p *part) error {
	for r.in.Reset(from); ; {
		h, err := kafka.PeekHeader(r.in)
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		r.batch.Reset()
		if _, err := io.CopyN(&r.batch, r.in, h.Size); err != nil && err != io.EOF {
			return err
		}
		if n, err := segment.Check(r.batch.Bytes(), segment.Kafka, 0, Unbounded); err != nil || n != h.Size {
			return fmt.Errorf("%w: the batch at offset %d is damaged", kafka.ErrCorrupt, h.First)
		}
		switch {
		case h.Last < r.from || h.Last >= min(r.next, p.next):
			continue
		case h.First < r.written:
			return fmt.Errorf("%w: the batch at offset %d overlaps the previous one", kafka.ErrCorrupt, h.First)
		case !r.log.kafka.Epochs.MayHave(h.Epoch, h.Last):
			return fmt.Errorf("%w: the batch at offset %d has leader epoch %d instead of %d", kafka.ErrCorrupt, h.First, h.Epoch, r.log.kafka.Epochs.At(h.Last))
		}
		_, r.failed = r.out.Write(r.batch.Bytes())
		if r.failed != nil {
			return r.failed
		}
		r.from, r.written = h.Last+1, h.Last+1
	}
}

// TailPacks returns the keys of the packs that [Reader.ReadTail] reads. ok is false if their existence
// does not show that the tail is readable: it is partly in sealed segments, or a pack needs an
// encryption key that its index lacks.
func (c *Chain) TailPacks() (keys []string, ok bool) {
	if c.Tail == nil {
		return nil, true
	}
	for _, s := range c.Tail.spans {
		for at := s.from; at < s.next; {
			p := best(c.parts, at)
			if p.segment != nil {
				return nil, false
			}
			if pack := p.of.view.Pack(p.piece.Pack); pack.Encrypted && pack.Key == nil {
				return nil, false
			}
			keys = append(keys, p.pack())
			at = p.next
		}
	}
	return keys, true
}
