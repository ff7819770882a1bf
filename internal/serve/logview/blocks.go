package logview

import (
	"context"
	"fmt"
	"math"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/catalog"
)

// A piece has up to 16 MiB, so the whole pieces of a consumer's partitions soon exceed the memory.
// A large piece is therefore read in blocks. Its checksum cannot be used then. Instead, each batch
// must have the right CRC, and the right offset and leader epoch, which the CRC does not cover.
// A piece that fails this, such as a sparse one of a compacted log, is read as a whole.

const (
	blockSize = 1 << 20
	// blocksAhead is the number of blocks that are downloaded in advance while memory is plentiful.
	blocksAhead = 4
)

func (p *part) hasBlocks() bool { return p.Size > blockSize && !p.readWhole.Load() }

// readBlocks is readPiece for a large piece.
func (v *View) readBlocks(ctx context.Context, p *part, from, end uint64, limit int64) (run, error) {
	at := v.memory.cursors.before(p, p.PieceFrom(), from)

	// A piece has no index, so the search passes all batches that end before the offset.
	for at.offset < from {
		passed, err := v.readBlocksAt(ctx, p, &at, from, blockSize)
		if err != nil {
			return run{}, err
		}
		passed.buffer.release()
		if len(passed.headers) == 0 {
			break
		}
	}
	return v.readBlocksAt(ctx, p, &at, end, limit)
}

// readBlocksAt returns the verified batches at a cursor, and moves the cursor past them.
func (v *View) readBlocksAt(ctx context.Context, p *part, at *cursor, end uint64, limit int64) (run, error) {
	if at.position >= p.Size {
		return run{}, fmt.Errorf("%w: the piece ends before offset %d", kafka.ErrCorrupt, at.offset)
	}
	buffer := v.shared.buffers.get(min(limit+kafka.PeekSize, p.Size-at.position))
	if err := v.copyBlocks(ctx, p, buffer.bytes, at.position); err != nil {
		buffer.release()
		return run{}, err
	}

	// The batches are verified before end applies, or a damaged offset could hide the rest.
	all, err := split(buffer.bytes, math.MaxUint64, limit)
	if err == nil {
		err = v.verifyRun(all, at.offset, p.Size-at.position)
	}
	if err != nil {
		return run{}, err
	}

	got, err := split(buffer.bytes, end, limit)
	got.buffer = buffer
	for _, h := range got.headers {
		at.offset, at.position = h.Last+1, at.position+h.Size
	}
	v.memory.cursors.add(*at)
	return got, err
}

// verifyRun checks batches that must begin at the offset next, and fit into size bytes.
func (v *View) verifyRun(r run, next uint64, size int64) error {
	for _, h := range r.headers {
		if h.First != next || h.Size > size || !v.epochs.MayHave(h.Epoch, h.Last) {
			return fmt.Errorf("%w: the piece does not continue at offset %d", kafka.ErrCorrupt, next)
		}
		next = h.Last + 1
	}

	if _, err := segment.Check(r.data, segment.Kafka, 0, catalog.Unbounded); err != nil {
		return fmt.Errorf("%w: %v", kafka.ErrCorrupt, err)
	}
	return nil
}

// copyBlocks fills a buffer with the bytes at a position of a piece.
func (v *View) copyBlocks(ctx context.Context, p *part, into []byte, position int64) error {
	cache := v.shared.pieces
	key := func(block int64) pieceKey { return pieceKey{partID: p.id, block: block} }
	load := func(block int64) memoLoad[*piece] {
		return func(ctx context.Context) (*piece, int64, error) {
			data, err := v.log.ReadPieceRange(ctx, p.TailPart, block*blockSize, min(blockSize, p.Size-block*blockSize))
			return &piece{data: data}, int64(cap(data)), err
		}
	}

	end := position + int64(len(into))
	first, last := position/blockSize, (end-1)/blockSize
	for block := first; block <= last+blocksAhead && block*blockSize < p.Size; block++ {
		cache.Prefetch(key(block), blockSize, load(block))
	}

	for block := first; block <= last; block++ {
		loaded, err := cache.Get(ctx, key(block), blockSize, load(block))
		if err != nil {
			return err
		}
		n := copy(into, loaded.data[position%blockSize:])
		into, position = into[n:], position+int64(n)

		if position%blockSize == 0 || position == p.Size {
			cache.Release(key(block))
		}
	}
	return nil
}
