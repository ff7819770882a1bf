package session

import (
	"encoding/binary"
	"fmt"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/linux"
)

// An Exchange records the inodes that two names referred to before a RENAME exchanged them.
type Exchange struct {
	Unique uint64 // the id of the RENAME request
	Before [2]linux.Handle
}

// NoteExchange records the inodes of two names before they are exchanged. The table keeps the last
// 64 exchanges.
func (t *Table) NoteExchange(e Exchange) error {
	var b [exchangeSize]byte
	for i, h := range e.Before {
		if n := len(h.Bytes); n == 0 || n > maxHandleBytes {
			return fmt.Errorf("a file handle of %d bytes does not fit the table", n)
		}
		p := b[32+i*112:]
		binary.NativeEndian.PutUint32(p, uint32(h.Type))
		binary.NativeEndian.PutUint32(p[4:], uint32(len(h.Bytes)))
		copy(p[8:], h.Bytes)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	at := headerSize + int(t.exchangeCount%exchanges)*exchangeSize
	binary.NativeEndian.PutUint64(b[16:], t.exchangeCount)
	t.exchangeCount++
	t.mem.set64(at, 0)
	t.mem.write(at+16, b[16:])
	t.mem.set64(at+8, xxh3.Hash(b[16:]))
	t.mem.set64(at, e.Unique)
	return nil
}

// ExchangeOf returns the exchange that was recorded for a request.
func (t *Table) ExchangeOf(unique uint64) (Exchange, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range exchanges {
		at := headerSize + i*exchangeSize
		if unique != 0 && t.mem.get64(at) == unique {
			b := t.mem.bytes[at : at+exchangeSize]
			e := Exchange{Unique: unique}
			for k := range e.Before {
				p := b[32+k*112:]
				e.Before[k] = fileHandle(p, int(binary.NativeEndian.Uint32(p[4:])), p[8:])
			}
			return e, true
		}
	}
	return Exchange{}, false
}
