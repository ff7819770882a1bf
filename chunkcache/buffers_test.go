package chunkcache

import (
	"testing"
	"unsafe"

	"github.com/tierfs/tierfs/chunkcache/internal/chunkfile"
)

// A buffer has one user at a time, and idle buffers are kept within a limit.
func TestBuffers(t *testing.T) {
	var b buffers
	b.setLimit(32 << 20)
	const size = bufferGranularity - 1000
	first := b.get(2 * size)
	second := b.get(2 * size)
	if &first[0] == &second[0] || len(first) != 2*size || b.inUse.Load() != 4*size {
		t.Errorf("lent %d bytes", b.inUse.Load())
	}
	first[2*size-1] = 1
	b.put(first)
	if again := b.get(2 * bufferGranularity); unsafe.SliceData(again) != unsafe.SliceData(first) || len(again) != 2*bufferGranularity {
		t.Error("what fits is not used again")
	} else {
		b.put(again)
	}
	if other := b.get(2*bufferGranularity + 1); unsafe.SliceData(other) == unsafe.SliceData(first) {
		t.Error("what is too small is used again")
	} else {
		b.put(other)
	}
	b.put(second)
	if small := b.get(1000); cap(small) != chunkfile.BlockSize { // many of them may stay in memory
		t.Errorf("1000 bytes take %d", cap(small))
	} else {
		b.put(small)
	}
	for range 3 {
		large := make([][]byte, 5)
		for i := range large {
			large[i] = b.get(8 << 20)
		}
		for _, p := range large {
			b.put(p)
		}
	}
	if int64(b.size) > b.limit.Load() || b.size == 0 || b.inUse.Load() != 0 {
		t.Errorf("%d bytes are kept, %d are lent", b.size, b.inUse.Load())
	}
	b.put(append([]byte(nil), make([]byte, 1000)...)) // a heap buffer
	b.drop()
	if b.size != 0 || len(b.idle) != 0 {
		t.Errorf("%d bytes are kept", b.size)
	}
}
