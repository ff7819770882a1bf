package session

import (
	"encoding/binary"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// parseTable validates every meaningful field of a table. mem may contain arbitrary bytes.
func parseTable(mem []byte) (*Table, error) {
	t, err := parseHeader(mem)
	if err != nil {
		return nil, err
	}
	nodes, err := t.checkInodes()
	if err != nil {
		return nil, err
	}
	if err := t.checkHandles(nodes); err != nil {
		return nil, err
	}
	if err := t.checkExchanges(); err != nil {
		return nil, err
	}
	t.inodeMemory = int(t.mem.get64(usedInodesAt)) * inodeSize
	t.handleMemory = int(t.mem.get64(usedHandlesAt)) * handleSize
	return t, nil
}

// parseHeader validates only the header, which is consistent at all times, even while a daemon is
// running.
func parseHeader(mem []byte) (*Table, error) {
	if len(mem) < slotsAt || string(mem[:8]) != tableMagic {
		return nil, damaged("wrong magic number")
	}
	version := binary.NativeEndian.Uint32(mem[versionAt:])
	if version < oldestVersion || version > tableVersion {
		return nil, ErrVersion
	}
	if binary.NativeEndian.Uint32(mem[sumAt:]) != headerSum(mem, version) {
		return nil, damaged("wrong header checksum")
	}
	t := &Table{mem: sharedMemory{bytes: mem}, fd: -1}
	t.inodes, t.handles = t.mem.get64(inodesAt), t.mem.get64(handlesAt)
	if t.inodes > maxInodes || t.handles > maxHandles || sizeOf(t.inodes, t.handles) != int64(len(mem)) {
		return nil, damaged("capacity of %d inodes and %d handles in %d bytes", t.inodes, t.handles, len(mem))
	}
	return t, t.checkHeader()
}

func (t *Table) checkHeader() error {
	for _, at := range []int{requestAt, replyAt, deviceAt, nameAt} {
		n := t.mem.get64(at)
		if n == 0 {
			continue
		}
		if n > maxTextBytes || t.mem.get64(at+8) != xxh3.Hash(t.mem.bytes[at+16:at+16+int(n)]) {
			return damaged("the string at %d is corrupt", at)
		}
	}
	if t.mem.get64(lastNodeAt) < rootNumber || t.mem.get64(pausedAt) > 1 {
		return damaged("last node %d, paused %d", t.mem.get64(lastNodeAt), t.mem.get64(pausedAt))
	}
	if i, h := t.mem.get64(usedInodesAt), t.mem.get64(usedHandlesAt); i > t.inodes || h > t.handles {
		return damaged("%d of %d inode slots and %d of %d handle slots in use", i, t.inodes, h, t.handles)
	}
	return t.checkStartups()
}

// checkInodes validates the inode slots and collects the free slots. It returns the numbers of all
// inodes.
func (t *Table) checkInodes() (map[uint64]bool, error) {
	used, last := t.mem.get64(usedInodesAt), t.mem.get64(lastNodeAt)
	numbers := make(map[uint64]bool, used)
	numbers[rootNumber] = true
	files := make(map[linux.Handle]bool, used)
	for s := range InodeSlot(used) {
		at := t.inodeAt(s)
		if t.mem.get64(at) == 0 {
			t.freeInodes = append(t.freeInodes, uint32(s))
			continue
		}
		b := t.mem.bytes[at : at+inodeSize]
		if n := b[26]; n == 0 || n > maxHandleBytes || b[27] != 0 || binary.NativeEndian.Uint32(b[28:]) != inodeSum(b) {
			return nil, damaged("inode slot %d: wrong checksum", s)
		}
		in, _ := t.inode(s)
		switch {
		case numbers[in.Number]:
			return nil, damaged("inode slot %d: duplicate number %d", s, in.Number)
		case in.Number > last:
			return nil, damaged("inode slot %d: the number %d was never assigned", s, in.Number)
		case files[in.Handle] && in.Lookups > 0:
			return nil, damaged("inode slot %d: duplicate file handle %s", s, in.Handle)
		case !formats[in.Format]:
			return nil, damaged("inode slot %d: format %o", s, in.Format)
		case t.mem.get32(at+16)&^(keptBit|errnoMask) != 0:
			return nil, damaged("inode slot %d: flags %#x", s, t.mem.get32(at+16))
		}
		numbers[in.Number] = true
		if in.Lookups > 0 { // an inode that is being dropped may already have a second, new slot
			files[in.Handle] = true
		}
	}
	return numbers, nil
}

var formats = map[uint32]bool{
	unix.S_IFREG: true, unix.S_IFDIR: true, unix.S_IFLNK: true, unix.S_IFIFO: true,
	unix.S_IFSOCK: true, unix.S_IFCHR: true, unix.S_IFBLK: true,
}

// checkHandles validates the slots of open files and collects the free slots.
func (t *Table) checkHandles(nodes map[uint64]bool) error {
	used, last := t.mem.get64(usedHandlesAt), t.mem.get64(lastHandleAt)
	numbers := make(map[uint64]bool, used)
	for s := range HandleSlot(used) {
		at := t.handleAt(s)
		o, ok := t.open(s)
		if !ok {
			t.freeHandles = append(t.freeHandles, uint32(s))
			continue
		}
		b := t.mem.bytes[at : at+handleSize]
		switch {
		case binary.NativeEndian.Uint32(b[28:]) != uint32(xxh3.Hash(b[:28])):
			return damaged("handle slot %d: wrong checksum", s)
		case numbers[o.Number]:
			return damaged("handle slot %d: duplicate number %d", s, o.Number)
		case o.Number > last:
			return damaged("handle slot %d: the number %d was never assigned", s, o.Number)
		case !nodes[o.Node]:
			return damaged("handle slot %d: there is no inode %d", s, o.Node)
		}
		numbers[o.Number] = true
	}
	return nil
}

func (t *Table) checkExchanges() error {
	for i := range exchanges {
		at := headerSize + i*exchangeSize
		if t.mem.get64(at) == 0 {
			continue
		}
		b := t.mem.bytes[at : at+exchangeSize]
		if t.mem.get64(at+8) != xxh3.Hash(b[16:]) {
			return damaged("exchange %d: wrong checksum", i)
		}
		for k := range 2 {
			if n := binary.NativeEndian.Uint32(b[32+k*112+4:]); n == 0 || n > maxHandleBytes {
				return damaged("exchange %d: a file handle of %d bytes", i, n)
			}
		}
		before := binary.NativeEndian.Uint64(b[16:])
		if before%exchanges != uint64(i) {
			return damaged("exchange %d: unexpected sequence number %d", i, before)
		}
		t.exchangeCount = max(t.exchangeCount, before+1)
	}
	return nil
}
