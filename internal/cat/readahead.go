package cat

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
)

const (
	// The first block is small, so that the first records come soon and a short read is cheap. Each
	// further one is four times as large, up to blockSize.
	firstBlockSize = 256 << 10
	blockSize      = 8 << 20
	// headroom is the space before a block for the batches that the previous block has left over.
	headroom = 2<<20 + 4096
	// maxBlocks is the number of blocks that all read-aheads together fetch at a time. Each may
	// fetch at least two.
	maxBlocks = 16
)

type buffer [headroom + blockSize]byte

// buffers is shared by all selections. A pool for each would keep its buffers reachable for two
// more garbage collections, so that the heap of a process with many of them would grow with each.
var buffers = sync.Pool{New: func() any { return new(buffer) }}

// block is the response to one ranged GET.
type block struct {
	buffer *buffer // has the content after its headroom
	size   int64
	err    error
	done   chan struct{}
}

// readAhead returns the bytes of consecutive segments in order, and fetches the next blocks in
// parallel. A block never spans two segments.
type readAhead struct {
	job    *job
	log    *catalog.Reader
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	segments []*catalog.Segment // that have bytes left to request
	reader   *remote.Reader     // of the first one
	position int64              // of the next request in it
	size     int64              // of the next request
	window   int                // the number of blocks to request; it grows as they are used
	queue    []*block
}

// startReadAhead begins at a position in a copy of the first segment, and uses the preferred copy
// of each later one. The caller must close the result.
func (j *job) startReadAhead(ctx context.Context, l *catalog.Reader, segments []*catalog.Segment, from *catalog.Copy, position int64) *readAhead {
	r := &readAhead{job: j, log: l, segments: segments, reader: l.Content(from), position: position, size: firstBlockSize, window: 1}
	r.ctx, r.cancel = context.WithCancel(ctx)
	j.reading.Add(1)
	return r
}

// next waits for the next block, whose buffer the caller then owns. There must be one.
func (r *readAhead) next() *block {
	for len(r.segments) > 0 && len(r.queue) < min(r.window, max(2, maxBlocks/int(r.job.reading.Load()))) {
		r.request()
	}
	b := r.queue[0]
	r.queue = r.queue[1:]
	r.window = min(8*r.window, maxBlocks)
	<-b.done
	return b
}

func (r *readAhead) request() {
	reader := r.reader
	position := r.position
	b := &block{buffer: buffers.Get().(*buffer), size: min(r.size, r.segments[0].Size-position), done: make(chan struct{})}
	r.wg.Go(func() {
		defer close(b.done)
		body, err := reader.GetRange(r.ctx, position, b.size)
		b.err = err
		if err == nil {
			_, err = io.ReadFull(body, b.buffer[headroom:headroom+b.size])
			b.err = errors.Join(err, body.Close())
		}
	})
	r.queue = append(r.queue, b)
	r.size = min(4*r.size, blockSize)
	r.position += b.size
	if r.position == r.segments[0].Size {
		r.segments = r.segments[1:]
		r.position = 0
		if len(r.segments) > 0 {
			r.reader = r.log.Content(r.segments[0].Copies[0])
		}
	}
}

// close cancels the outstanding requests, and waits for them.
func (r *readAhead) close() {
	r.cancel()
	r.wg.Wait()
	for _, b := range r.queue {
		buffers.Put(b.buffer)
	}
	r.job.reading.Add(-1)
}
