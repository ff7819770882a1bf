package logview

import (
	"math/bits"
	"sync"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// buffers keeps the memory of reads for reuse. A backfill would otherwise spend half of its CPU time on
// allocations and the garbage collector.
//
// The buffers in pool k have 2^k bytes, and space for the header that a read of that size peeks at.
type buffers [bits.UintSize]sync.Pool

// buffer is a result of [buffers.get]. One that is not released is garbage-collected.
type buffer struct {
	bytes []byte
	pool  *sync.Pool
}

// get returns size bytes with undefined content.
func (all *buffers) get(size int64) *buffer {
	k := bits.Len64(uint64(max(size-kafka.PeekSize-1, 0)))
	b, ok := all[k].Get().(*buffer)
	if !ok {
		b = &buffer{bytes: make([]byte, 1<<k+kafka.PeekSize), pool: &all[k]}
	}

	b.bytes = b.bytes[:size]
	return b
}

// release does nothing for nil.
func (b *buffer) release() {
	if b != nil {
		b.pool.Put(b)
	}
}

// own returns batches that keep at most twice their size in memory. Their data is in the buffer from,
// which own takes over, or in a piece if that is nil.
func (all *buffers) own(batches Batches, from *buffer) Batches {
	size := len(batches.Data)
	if from != nil && 2*size >= cap(from.bytes) {
		batches.buffer = from
		return batches
	}

	if size > 0 {
		batches.buffer = all.get(int64(size))
		batches.Data = append(batches.buffer.bytes[:0], batches.Data...)
	}
	from.release()
	return batches
}
