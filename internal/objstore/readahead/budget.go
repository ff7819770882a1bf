// Package readahead downloads a long range of an object with parallel requests, for a consumer that
// reads it in order. Rehydration, the copies of an attach, restores and deep checks use it. The
// broker's reads use package chunkcache instead.
//
// In a mount or a command, these downloads and those of tails share one [Budget], which travels with
// the store. A download never waits for memory: if the budget is used up, it streams one response at
// a time. `tierfs cat` uses the budget only for tails: package cat reads ahead in segments, with
// a limit of its own.
package readahead

import (
	"sync"
)

// Budget limits the bytes that are downloaded before their consumers need them. The zero value
// allows none. All methods are safe for concurrent use.
type Budget struct {
	buffers sync.Pool // of *buffer; the garbage collector frees the idle ones

	mu         sync.Mutex // guards the fields below
	size, used int64
	streams    int64 // that are open
}

// SetSize sets the limit in bytes.
func (b *Budget) SetSize(size int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.size = size
}

// Used returns the bytes that are reserved. b may be nil.
func (b *Budget) Used() int64 {
	if b == nil {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}

// TryAcquire reserves n bytes if they are free. It does not wait.
func (b *Budget) TryAcquire(n int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used+n > b.size {
		return false
	}
	b.used += n
	return true
}

// Release returns n bytes that TryAcquire has reserved.
func (b *Budget) Release(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used -= n
}

func (b *Budget) addStreams(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.streams += n
}

// share returns how many blocks an open stream may have, given those that it has. A few small
// requests are slower than one long request, so a stream gets at least minWindow blocks, or none.
func (b *Budget) share(has int) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	available := int64(has) + (b.size-b.used)/blockSize
	if available < minWindow {
		return 0
	}
	return int(max(minWindow, b.size/blockSize/b.streams))
}
