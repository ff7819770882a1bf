package codec

import (
	"bytes"
	"context"
	"errors"
	"io"

	"github.com/klauspost/compress/zstd"

	"github.com/tierfs/tierfs/internal/objstore"
)

const (
	// FrameSize is the number of content bytes in each zstd frame but the last.
	FrameSize = 256 << 10
	// maxStoredFrame bounds a frame of incompressible content, which has only headers added.
	maxStoredFrame = FrameSize + 1<<10

	// sampleFrames is the number of frames that Sample compresses at most.
	sampleFrames = 8
)

// A Compressor limits the CPU time and the memory that compression takes: however many callers it
// has, it works on a fixed number of frames at a time.
type Compressor struct {
	workers chan *worker // the idle ones; a worker is nil until its first use
}

// NewCompressor returns a Compressor that keeps at most cores CPU cores busy.
func NewCompressor(cores int) *Compressor {
	c := &Compressor{make(chan *worker, max(cores, 1))}
	for range cap(c.workers) {
		c.workers <- nil
	}
	return c
}

type worker struct {
	encoder *zstd.Encoder
	decoder frameDecoder
}

// compress appends the frame for content to dst. With verify it decodes the frame again, because the
// frame may become the only copy.
func (c *Compressor) compress(ctx context.Context, dst, content []byte, verify bool) (frame []byte, err error) {
	var w *worker
	select {
	case w = <-c.workers:
		defer func() { c.workers <- w }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if w == nil {
		// By default this level stores a block without repetitions as it is, even if it is hex or base64.
		encoder, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
			zstd.WithWindowSize(FrameSize), zstd.WithEncoderCRC(true), zstd.WithAllLitEntropyCompression(true))
		if err != nil {
			return nil, err
		}
		w = &worker{encoder: encoder}
	}
	frame = w.encoder.EncodeAll(content, dst)
	if verify {
		decoded, err := w.decoder.decode(frame)
		if err != nil || !bytes.Equal(decoded, content) || len(frame) > maxStoredFrame {
			return nil, errors.Join(errors.New("a compressed frame does not decode to its content"), err)
		}
	}
	return frame, context.Cause(ctx)
}

// Sample compresses a few frames that are spread evenly over size bytes of content. It returns the
// stored bytes per byte of content.
func (c *Compressor) Sample(ctx context.Context, content io.ReaderAt, size int64) (float64, error) {
	frames := blockCount(size, FrameSize)
	samples := min(frames, sampleFrames)
	buf := make([]byte, min(FrameSize, size))
	var frame []byte
	var before, after int
	for k := range samples {
		off := (2*k + 1) * frames / (2 * samples) * FrameSize
		block := buf[:min(FrameSize, size-off)]
		err := readContent(content, block, off)
		if err == nil {
			frame, err = c.compress(ctx, frame[:0], block, false)
		}
		if err != nil {
			return 0, err
		}
		before += len(block)
		after += len(frame) + entrySize
	}
	return float64(after+tailSize(0)) / float64(max(before, 1)), nil
}

// A Spool keeps the bytes that are written to it.
type Spool interface {
	io.Writer
	io.ReaderAt
}

// Compress writes content to spool as a seekable zstd stream, and returns the body for a PUT to
// store. It fails with ErrChanged unless the content has its checksum.
func (c *Compressor) Compress(ctx context.Context, sums *Checksums, spool Spool, content objstore.Body, label Label) (objstore.Body, error) {
	out := io.MultiWriter(spool, sums)
	var frame, entries []byte
	err := eachBlock(content, FrameSize, 0, func(block []byte, _ int64) (err error) {
		if frame, err = c.compress(ctx, frame[:0], block, true); err != nil {
			return err
		}
		entries = appendEntry(entries, len(frame), len(block), frameChecksum(frame))
		_, err = out.Write(frame)
		return err
	})
	if err == nil {
		_, err = out.Write(marshalTail(entries, label))
	}
	if err != nil {
		return objstore.Body{}, err
	}
	return sums.Body(spool), nil
}
