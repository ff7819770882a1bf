package session

import (
	"encoding/binary"
	"fmt"
	"iter"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

const (
	// maxHandleBytes is the size of the longest file handle that the table can store. The kernel
	// allows 128 bytes, but no supported backing file system uses more than 40.
	maxHandleBytes = 96

	keptBit   = 1 << 31
	errnoMask = 1<<16 - 1
)

// An InodeSlot is the index of an inode in the table.
type InodeSlot uint32

// An Inode is one inode that the kernel knows.
type Inode struct {
	Number uint64
	Handle linux.Handle
	Format uint32 // S_IFMT bits
	// Lookups is at least the kernel's lookup count of the inode. 0 means that only open files can
	// still need the inode.
	Lookups uint64
	// Kept is set if the supervisor may have a descriptor of the file, because the file was
	// unlinked while it was open.
	Kept bool
	// SyncError is the error of an fsync whose caller may not have received the reply, or 0.
	SyncError unix.Errno
}

// A HandleSlot is the index of an open file in the table.
type HandleSlot uint32

// An Open is an open file or directory.
type Open struct {
	Number uint64
	Node   uint64 // number of the inode
	Flags  uint32 // of open(2), as the kernel sent them
	Unique uint64 // id of the request that opened the file
}

// AddInode adds an inode, whose number must come from [Table.NextNode]. It fails with [ErrFull], or
// with another error if the file handle is too long.
func (t *Table) AddInode(in Inode) (InodeSlot, error) {
	if n := len(in.Handle.Bytes); n == 0 || n > maxHandleBytes {
		return 0, fmt.Errorf("a file handle of %d bytes does not fit the table", n)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	slot, err := t.freeSlot(&t.freeInodes, usedInodesAt, t.inodes, slotsAt, inodeSize, &t.inodeMemory)
	if err != nil {
		return 0, err
	}
	var b [inodeSize]byte
	binary.NativeEndian.PutUint64(b[:], in.Number)
	binary.NativeEndian.PutUint32(b[20:], uint32(in.Handle.Type))
	binary.NativeEndian.PutUint16(b[24:], uint16(in.Format))
	b[26] = byte(len(in.Handle.Bytes))
	copy(b[32:], in.Handle.Bytes)
	binary.NativeEndian.PutUint32(b[28:], inodeSum(b[:]))
	at := t.inodeAt(InodeSlot(slot))
	t.mem.write(at+20, b[20:])
	t.mem.set64(at+8, in.Lookups)
	t.mem.set32(at+16, mutableOf(in))
	t.mem.set64(at, in.Number)
	return InodeSlot(slot), nil
}

// mutableOf returns the word that encodes Kept and SyncError.
func mutableOf(in Inode) uint32 {
	v := uint32(in.SyncError) & errnoMask
	if in.Kept {
		v |= keptBit
	}
	return v
}

// inodeSum returns the checksum of the immutable fields of an inode slot.
func inodeSum(slot []byte) uint32 {
	var b [8 + 8 + maxHandleBytes]byte
	copy(b[:], slot[:8])
	copy(b[8:], slot[20:28])
	copy(b[16:], slot[32:inodeSize])
	return uint32(xxh3.Hash(b[:]))
}

// SetLookups sets the lookup count of an inode.
func (t *Table) SetLookups(s InodeSlot, n uint64) { t.mem.set64(t.inodeAt(s)+8, n) }

// SetKept sets an inode's Kept field.
func (t *Table) SetKept(s InodeSlot, kept bool) {
	at := t.inodeAt(s) + 16
	v := t.mem.get32(at) &^ keptBit
	if kept {
		v |= keptBit
	}
	t.mem.set32(at, v)
}

// SetSyncError sets an inode's SyncError field.
func (t *Table) SetSyncError(s InodeSlot, e unix.Errno) {
	at := t.inodeAt(s) + 16
	t.mem.set32(at, t.mem.get32(at)&^errnoMask|uint32(e)&errnoMask)
}

// DropInode removes an inode. No open file may still refer to it.
func (t *Table) DropInode(s InodeSlot) {
	t.mem.set64(t.inodeAt(s), 0)
	t.mu.Lock()
	t.freeInodes = append(t.freeInodes, uint32(s))
	t.mu.Unlock()
}

// AddHandle adds an open file, whose number must come from [Table.NextHandle] and whose inode must
// be in the table. It can fail with [ErrFull].
func (t *Table) AddHandle(o Open) (HandleSlot, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	slot, err := t.freeSlot(&t.freeHandles, usedHandlesAt, t.handles, t.handleSlotsAt(), handleSize, &t.handleMemory)
	if err != nil {
		return 0, err
	}
	var b [handleSize]byte
	binary.NativeEndian.PutUint64(b[:], o.Number)
	binary.NativeEndian.PutUint64(b[8:], o.Node)
	binary.NativeEndian.PutUint64(b[16:], o.Unique)
	binary.NativeEndian.PutUint32(b[24:], o.Flags)
	binary.NativeEndian.PutUint32(b[28:], uint32(xxh3.Hash(b[:28])))
	at := t.handleAt(HandleSlot(slot))
	t.mem.write(at+8, b[8:])
	t.mem.set64(at, o.Number)
	return HandleSlot(slot), nil
}

// DropHandle removes an open file.
func (t *Table) DropHandle(s HandleSlot) {
	t.mem.set64(t.handleAt(s), 0)
	t.mu.Lock()
	t.freeHandles = append(t.freeHandles, uint32(s))
	t.mu.Unlock()
}

func (t *Table) inodeAt(s InodeSlot) int   { return slotsAt + int(s)*inodeSize }
func (t *Table) handleSlotsAt() int        { return slotsAt + int(t.inodes)*inodeSize }
func (t *Table) handleAt(s HandleSlot) int { return t.handleSlotsAt() + int(s)*handleSize }

// freeSlot returns a free slot, or else the first slot that was never used. It allocates the memory
// of a new slot first, because a store to memory that cannot be allocated would kill the process.
// The slots of this kind begin at from, and usedAt is the header's counter of the slots that were
// ever in use.
func (t *Table) freeSlot(free *[]uint32, usedAt int, capacity uint64, from, size int, memory *int) (uint32, error) {
	if n := len(*free); n > 0 {
		slot := (*free)[n-1]
		*free = (*free)[:n-1]
		return slot, nil
	}
	used := t.mem.get64(usedAt)
	if used == capacity {
		return 0, fmt.Errorf("%w: %w", ErrFull, unix.ENOMEM)
	}
	if end := int(used+1) * size; end > *memory {
		length := min(int64(growth), int64(len(t.mem.bytes)-from-*memory))
		if err := linux.Fallocate(t.fd, 0, int64(from+*memory), length); err != nil {
			return 0, fmt.Errorf("%w (%v): %w", ErrFull, err, unix.ENOMEM)
		}
		*memory += int(length)
	}
	t.mem.set64(usedAt, used+1)
	return uint32(used), nil
}

// UsedSlots returns upper bounds of the numbers of inodes and open files.
func UsedSlots(t *Table) (inodes, handles int) {
	return int(t.mem.get64(usedInodesAt)), int(t.mem.get64(usedHandlesAt))
}

// Inodes iterates over all inodes. During the iteration no inode may be added, and only the current
// inode may be dropped.
func (t *Table) Inodes() iter.Seq2[InodeSlot, Inode] {
	return func(yield func(InodeSlot, Inode) bool) {
		for s := range InodeSlot(t.mem.get64(usedInodesAt)) {
			if in, ok := t.inode(s); ok && !yield(s, in) {
				return
			}
		}
	}
}

func (t *Table) inode(s InodeSlot) (Inode, bool) {
	at := t.inodeAt(s)
	number := t.mem.get64(at)
	if number == 0 {
		return Inode{}, false
	}
	b := t.mem.bytes[at : at+inodeSize]
	mutable := t.mem.get32(at + 16)
	return Inode{
		Number:    number,
		Handle:    fileHandle(b[20:], int(b[26]), b[32:]),
		Format:    uint32(binary.NativeEndian.Uint16(b[24:])),
		Lookups:   t.mem.get64(at + 8),
		Kept:      mutable&keptBit != 0,
		SyncError: unix.Errno(mutable & errnoMask),
	}, true
}

func fileHandle(kind []byte, n int, b []byte) linux.Handle {
	return linux.Handle{Type: int32(binary.NativeEndian.Uint32(kind)), Bytes: string(b[:min(n, maxHandleBytes)])}
}

// Handles iterates over all open files, under the same rule as [Table.Inodes].
func (t *Table) Handles() iter.Seq2[HandleSlot, Open] {
	return func(yield func(HandleSlot, Open) bool) {
		for s := range HandleSlot(t.mem.get64(usedHandlesAt)) {
			if o, ok := t.open(s); ok && !yield(s, o) {
				return
			}
		}
	}
}

func (t *Table) open(s HandleSlot) (Open, bool) {
	at := t.handleAt(s)
	number := t.mem.get64(at)
	if number == 0 {
		return Open{}, false
	}
	b := t.mem.bytes[at : at+handleSize]
	return Open{
		Number: number,
		Node:   binary.NativeEndian.Uint64(b[8:]),
		Unique: binary.NativeEndian.Uint64(b[16:]),
		Flags:  binary.NativeEndian.Uint32(b[24:]),
	}, true
}
