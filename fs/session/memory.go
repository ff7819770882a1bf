package session

import (
	"sync/atomic"
	"time"
	"unsafe"
)

// sharedMemory is a mapping that outlives a daemon. Its stores take effect in program order, so the
// next daemon sees a prefix of them. All offsets are in bytes.
type sharedMemory struct {
	bytes  []byte
	stored func() // set by tests; called after each store
}

func (m *sharedMemory) get64(at int) uint64 {
	return atomic.LoadUint64((*uint64)(unsafe.Pointer(&m.bytes[at])))
}

func (m *sharedMemory) get32(at int) uint32 {
	return atomic.LoadUint32((*uint32)(unsafe.Pointer(&m.bytes[at])))
}

// set64 stores a word after all preceding stores. It is enough that the compiler keeps the order,
// because a thread is killed between two instructions.
func (m *sharedMemory) set64(at int, v uint64) {
	atomic.StoreUint64((*uint64)(unsafe.Pointer(&m.bytes[at])), v)
	m.afterStore()
}

func (m *sharedMemory) set32(at int, v uint32) {
	atomic.StoreUint32((*uint32)(unsafe.Pointer(&m.bytes[at])), v)
	m.afterStore()
}

// increment adds 1 to the counter at an offset and returns the new value.
func (m *sharedMemory) increment(at int) uint64 {
	v := atomic.AddUint64((*uint64)(unsafe.Pointer(&m.bytes[at])), 1)
	m.afterStore()
	return v
}

// write copies bytes into a slot or a text that is not published yet.
func (m *sharedMemory) write(at int, p []byte) {
	if m.stored == nil {
		copy(m.bytes[at:], p)
		return
	}
	for i := 0; i < len(p); i += 8 {
		copy(m.bytes[at+i:], p[i:min(i+8, len(p))])
		m.afterStore()
	}
}

func (m *sharedMemory) afterStore() {
	if m.stored != nil {
		m.stored()
	}
}

// time returns the time at an offset, which is stored in nanoseconds since 1970. 0 is the zero
// Time.
func (m *sharedMemory) time(at int) time.Time {
	if ns := m.get64(at); ns != 0 {
		return time.Unix(0, int64(ns))
	}
	return time.Time{}
}

func (m *sharedMemory) setTime(at int, when time.Time) {
	if when.IsZero() {
		m.set64(at, 0)
		return
	}
	m.set64(at, uint64(when.UnixNano()))
}
