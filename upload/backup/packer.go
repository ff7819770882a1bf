package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
)

// packer builds packs from local segments, and sends each when it is full. It keeps the segments
// open, and no records in memory.
type packer struct {
	sender
	packLimit int64 // the size in bytes at which a pack is full
	limit     int64 // the same for all packs together
	// due is when the packer counts as full if the disk is saturated. A backlog in one partition would
	// otherwise keep the new records of all others out of the index.
	due time.Time

	pack      *tail.Pack // the one that is being written
	files     []File     // the segments whose reading has ended since that pack was begun
	sent      int64      // the size of the earlier packs
	buf       []byte
	stretches []stretch // the pieces that the index will have
}

// stretch is a sequence of pieces of one replica, without offsets between them.
type stretch struct {
	rep    *replica
	pieces []tail.Piece
	ends   []pieceEnd // one for each piece
	copied bool       // from another pack, so that it says nothing about the local log
	atomic bool       // it replaces stored pieces, so a part of it would leave a hole
}

func (s stretch) size() (n int64) {
	for _, p := range s.pieces {
		n += p.Size
	}
	return n
}

// pieceEnd is the last batch of a piece. The zero value is unknown.
type pieceEnd struct {
	cursor
	crc uint32 // 0 if the piece has offsets after that batch
}

func (r *round) newPacker(packLimit, limit int64) *packer {
	p := &packer{sender: sender{Backup: r.Backup}, packLimit: packLimit, limit: limit, pack: tail.NewPack(r.state.nextPack)}
	p.group.SetLimit(r.opt.Concurrency())
	return p
}

func (p *packer) size() int64 { return p.sent + p.pack.Size() }

func (p *packer) full() bool { return p.size() >= p.limit }

// overflows reports whether the packer has made progress, but may have left records out.
func (p *packer) overflows() bool { return p.full() && len(p.stretches) > 0 }

func (p *packer) keep(s stretch) {
	if len(s.pieces) > 0 {
		p.stretches = append(p.stretches, s)
	}
}

// nextPack sends the current pack, and begins another.
func (p *packer) nextPack(ctx context.Context) {
	p.sent += p.pack.Size()
	p.send(ctx, p.pack, p.files)
	p.pack = tail.NewPack(p.state.nextPack)
	p.files = nil
}

// store sends the last pack if it is needed, waits for all packs, and gives their pieces to the
// replicas. added reports whether a replica has new pieces, which is possible after an error too.
func (p *packer) store(ctx context.Context) (added bool, err error) {
	endsInLastPack := func(s stretch) bool { return s.pieces[len(s.pieces)-1].Pack == p.pack.ID }
	if slices.ContainsFunc(p.stretches, endsInLastPack) {
		p.nextPack(ctx)
	}
	err = p.wait()
	return p.publish(p.stretches), err
}

func (p *packer) close() {
	_ = p.wait() // store has returned the error, or the round has failed with another
	closeAll(p.files)
}

var (
	errBeyondEnd = errors.New("the high watermark in Kafka's checkpoint is beyond the end of the log")
	errChanged   = errors.New("the log was truncated or replaced while it was read")
	errCutShort  = errors.New("the segment has been emptied or truncated on the disk")
	errQueued    = errors.New("the segment is left to its upload")
)

// read is readLog for a log that the broker may change meanwhile.
func (p *packer) read(ctx context.Context, rep *replica, want span) (stretch, error) {
	l := rep.log
	s, err := p.readLog(ctx, rep, l, want)
	if len(s.pieces) == 0 {
		return s, err
	}

	switch now, failed := p.opt.Volume.Lineage(l.Name); {
	case failed != nil:
		return stretch{}, failed
	case now.TopicID != l.TopicID || now.Epochs.DivergesAt(rep.Epochs) < s.pieces[len(s.pieces)-1].Next:
		return stretch{}, errChanged
	}
	return s, err
}

// readLog adds the batches with the wanted offsets to the packer, until it is full. After an error it
// still returns the pieces that are valid.
func (p *packer) readLog(ctx context.Context, rep *replica, l *Log, want span) (s stretch, err error) {
	s.rep = rep
	firstSegment := max(l.segmentOf(want.from), 0)
	for i := firstSegment; i < len(l.Segments) && l.Segments[i].Base < want.next && err == nil && !p.full(); i++ {
		if n := len(s.pieces); n > 0 {
			want.from = s.pieces[n-1].Next
		}
		if err = p.readSegment(ctx, &s, l, i, want); err != nil {
			err = fmt.Errorf("segment %d: %w", l.Segments[i].Base, err)
		}
	}
	if errors.Is(err, errBeyondEnd) { // the checkpoint is outdated, so these batches may be uncommitted
		return stretch{}, err
	}
	return s, err
}

// readSegment adds the wanted batches of segment i to a stretch.
func (p *packer) readSegment(ctx context.Context, s *stretch, l *Log, i int, want span) error {
	wantsAll := want.from <= max(l.Segments[i].Base, l.Start)
	if queued := l.Segments[i].Queued; wantsAll && queued != nil && queued() {
		return errQueued
	}

	file, err := l.Segments[i].Open(ctx)
	if err != nil {
		return err
	}
	r := &segmentReader{
		batchReader: batchReader{file: file, buf: p.buf}, packer: p, stretch: s,
		base: l.Segments[i].Base, sealed: i+1 < len(l.Segments), compacted: l.Compacted,
		want: span{want.from, min(want.next, l.segmentEnd(i))}, piece: tail.Piece{From: want.from},
	}
	if l.Segments[i].Unlinked {
		r.unlinkedIn = l
	}
	r.seek(r.base, want.from, s.rep.last)
	complete, err := r.copyFlushed(ctx)
	if complete { // a compacted log may have no batches for the last offsets
		r.piece.Next = r.want.next
	}
	r.endPiece()
	p.buf = r.buf
	p.files = append(p.files, file)
	return err
}

// segmentReader copies the batches of one segment into packs.
type segmentReader struct {
	batchReader
	packer  *packer
	stretch *stretch
	base    uint64
	want    span

	sealed, compacted bool
	unlinkedIn        *Log // nil unless the segment is [Segment.Unlinked]

	piece tail.Piece // the one that is being written
	start int64      // its position in the segment
	end   pieceEnd
}

// copyFlushed is copy for a file whose last writes may still be in the kernel's write-back cache. A
// verified batch needs no flush, so the kernel is asked only for what is missing, and first in the
// way that does not block the broker.
func (r *segmentReader) copyFlushed(ctx context.Context) (complete bool, err error) {
	complete, err = r.copy(ctx)
	for _, wait := range []bool{false, true} {
		if err == nil || ctx.Err() != nil {
			return complete, err
		}
		if r.unlinkedIn != nil {
			return false, fmt.Errorf("an operator has removed the segment, and its records cannot be read now: %w", err)
		}
		if failed := r.file.Flush(ctx, wait); failed != nil {
			return false, failed
		}
		complete, err = r.copy(ctx)
	}
	switch {
	case err == nil:
		return complete, nil
	case errors.Is(err, io.EOF) && r.sealed:
		return r.endSealed()
	case !r.sealed && (errors.Is(err, io.EOF) || errors.Is(err, segment.ErrTorn)):
		return false, errBeyondEnd
	}
	return false, fmt.Errorf("position %d: %w", r.position, err)
}

// endSealed handles a sealed segment that ends before the wanted offsets. A log that is not compacted
// can skip offsets too, for example after a restore with a gap. The next piece then begins with them,
// so that the last offset of a piece is always that of a record.
func (r *segmentReader) endSealed() (complete bool, err error) {
	if r.compacted {
		return true, nil
	}
	if r.file.Near(r.want.next) >= r.position { // the file is empty, or its index has later batches
		return false, errCutShort
	}
	return false, nil
}

// copy copies batches until it has all wanted ones, which complete reports, or the packer is full.
func (r *segmentReader) copy(ctx context.Context) (complete bool, err error) {
	for r.lowest < r.want.next {
		if r.packer.full() || ctx.Err() != nil {
			return false, ctx.Err()
		}
		b, err := r.peek()
		switch {
		case err != nil:
			return false, err
		case b.Last >= r.want.next:
			return b.Base >= r.want.next, nil
		case r.unlinkedIn != nil && r.unlinkedIn.Epochs.At(b.Last) > b.epoch():
			return false, errChanged
		case b.Last >= r.want.from:
			r.write(ctx, b)
		}
		r.skip(b)
	}
	return true, nil
}

func (r *segmentReader) write(ctx context.Context, b batch) {
	if r.packer.pack.Size() >= r.packer.packLimit {
		r.endPiece()
		r.packer.nextPack(ctx)
	}
	if r.piece.Size+b.Size > tail.MaxPiece {
		r.endPiece()
	}
	if r.piece.Size == 0 {
		r.start = b.Position
		r.piece.NoTransactions = true
		if len(r.stretch.pieces) == 0 { // the log may start inside its first batch
			r.piece.From = min(r.piece.From, b.Base)
		}
	}
	r.packer.pack.Write(b.data)
	r.piece.Size += b.Size
	r.piece.NoTransactions = r.piece.NoTransactions && b.isOutsideTransactions()
	r.piece.Next, r.piece.Epoch = b.Last+1, b.epoch()
	r.piece.MaxTimestamp = max(r.piece.MaxTimestamp, b.MaxTimestamp/1000*1000)
	r.end = pieceEnd{cursor{r.base, b.Position, span{b.Base, b.Last + 1}}, b.crc()}

	if time.Now().After(r.packer.due) && diskpacer.Saturated(ctx) {
		r.packer.limit = 0
	}
}

func (r *segmentReader) endPiece() {
	if r.piece.Size == 0 {
		return
	}
	if r.piece.Next != r.end.offsets.next { // no batch ends the piece
		r.end.crc = 0
	}
	r.packer.meter.noteRead(r.stretch.rep.Name, r.piece.Size, r.piece.Next-r.piece.From)
	r.stretch.ends = append(r.stretch.ends, r.end)
	r.stretch.pieces = append(r.stretch.pieces, r.packer.pack.EndPiece(r.piece, r.file, r.start))
	r.piece = tail.Piece{From: r.piece.Next}
}
