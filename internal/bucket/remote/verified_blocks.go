package remote

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

const (
	// checksumBlockSize is the number of bytes that one block checksum covers; see [segment.BlockChecksums].
	checksumBlockSize = 64 << 10
	// rebuildBackoff is the time after a failed rebuild of block checksums until the next one.
	rebuildBackoff = time.Hour
)

// verifiedBlocks reads ranges of an unverified segment's content, and verifies them with the block
// checksums. An attached segment needs it, because the checksums do not apply to the served bytes
// that a chunk cache sees. Its methods may be called in parallel.
type verifiedBlocks struct {
	Segment
	store  *bucket.Bucket // for the checksums
	reader *Reader

	checksums atomic.Pointer[segment.BlockChecksums]
	failed    atomic.Pointer[time.Time] // when a rebuild last found the object damaged
}

// get has the contract of [Reader.getFrom]. A block that fails verification gives an error that
// matches objstore.ErrChecksum.
func (v *verifiedBlocks) get(ctx context.Context, store objstore.Store, off, n int64) (io.ReadCloser, error) {
	sums, err := v.loadChecksums(ctx)
	if err != nil {
		return nil, err
	}
	from := off - off%checksumBlockSize
	to := min((off+n+checksumBlockSize-1)/checksumBlockSize*checksumBlockSize, v.Marker.Size)
	body, err := v.reader.getFrom(ctx, store, from, to-from)
	if err != nil {
		return nil, err
	}
	blocks := &blockReader{body: body, checksums: sums, at: from, from: off, to: to, buf: make([]byte, checksumBlockSize)}
	return &decodedBody{Closer: body, content: blocks, left: n}, nil
}

// loadChecksums returns the uploaded block checksums, or rebuilds them from the whole object. It does
// not use the chunk cache, whose fetch is waiting for the result.
func (v *verifiedBlocks) loadChecksums(ctx context.Context) (*segment.BlockChecksums, error) {
	if sums := v.checksums.Load(); sums != nil {
		return sums, nil
	}
	raw, err := v.readPart(ctx, v.store, v.Segment.blockChecksums())
	if err != nil && !objstore.IsObjectFault(err) {
		return nil, err
	}
	sums, err := segment.ParseBlockChecksums(raw, v.Marker.Size, v.Marker.LogHash)
	if at := v.failed.Load(); err != nil && (at == nil || time.Since(*at) >= rebuildBackoff) {
		if sums, err = v.RebuildBlockChecksums(ctx, v.store); err != nil {
			return nil, err
		} else if sums == nil {
			v.failed.Store(new(time.Now()))
		}
	}
	if sums == nil {
		return nil, fmt.Errorf("%w: the segment and its block checksums are both damaged", objstore.ErrChecksum)
	}
	v.checksums.Store(sums)
	return sums, nil
}

// blockReader verifies the whole blocks in body, and returns their bytes from the position from on.
type blockReader struct {
	body         io.Reader
	checksums    *segment.BlockChecksums
	at, from, to int64 // at is the position of the next block, and to is the end of body
	buf, ready   []byte
}

func (b *blockReader) Read(p []byte) (int, error) {
	if len(b.ready) == 0 {
		if b.at == b.to {
			return 0, io.EOF
		}
		block := b.buf[:min(checksumBlockSize, b.to-b.at)]
		if _, err := io.ReadFull(b.body, block); err != nil {
			return 0, fmt.Errorf("block at %d: %w", b.at, err)
		}
		if _, err := b.checksums.Check(b.at, block); err != nil {
			return 0, fmt.Errorf("%w: %v", objstore.ErrChecksum, err)
		}
		b.ready = block[max(0, b.from-b.at):]
		b.at += int64(len(block))
	}
	n := copy(p, b.ready)
	b.ready = b.ready[n:]
	return n, nil
}
