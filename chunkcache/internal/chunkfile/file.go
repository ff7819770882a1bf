package chunkfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

const (
	fileMagic   = "TIERFSCH"
	fileVersion = 2
	BlockSize   = 4096 // the page size, because the kernel reads whole pages
	fixedHeader = 64
	// readSize is the size of one read. That much data is still in the CPU cache when it is verified.
	readSize = 128 << 10
)

// ErrCorrupt means that a chunk file is damaged. The chunk is dropped and fetched again.
var ErrCorrupt = errors.New("bad chunk on the cache's disk")

// Blocks returns how many blocks of an object the n bytes at start overlap. The first and the last
// block may be partial.
func Blocks(start, n int64) int64 { return (start%BlockSize + n + BlockSize - 1) / BlockSize }

func headerSize(start, n int64) int64 {
	return (fixedHeader + 8*Blocks(start, n) + 8 + BlockSize - 1) / BlockSize * BlockSize
}

// Size returns the size of the file for the n bytes at start.
func Size(start, n int64) int64 { return headerSize(start, n) + start%BlockSize + n }

// AppendSums adds the checksums of the whole blocks below position ready to those that sums has. data
// is the content of a file, and begins at position start of the object.
func AppendSums(sums []uint64, data []byte, start, ready int64) []uint64 {
	n := int64(len(data))
	if sums == nil {
		sums = make([]uint64, 0, Blocks(start, n))
	}
	for pos := max(start, (start/BlockSize+int64(len(sums)))*BlockSize); pos < start+n; {
		block := firstBlock(data[pos-start:], pos)
		pos += int64(len(block))
		if pos > ready {
			break
		}
		sums = append(sums, xxh3.Hash(block))
	}
	return sums
}

// firstBlock returns the part of p that is in the same block as its first byte, which is at
// position pos of the object.
func firstBlock(p []byte, pos int64) []byte { return p[:min(BlockSize-pos%BlockSize, int64(len(p)))] }

// header is the header of a chunk file. The package documentation describes its format.
type header struct {
	object fetch.Hash
	start  int64
	length int64
	nonce  uint64
	sums   []uint64 // XXH3-64 of each block
}

func (h header) marshal() []byte {
	b := make([]byte, headerSize(h.start, h.length))
	copy(b, fileMagic)
	le := binary.LittleEndian
	le.PutUint16(b[8:], fileVersion)
	le.PutUint32(b[12:], BlockSize)
	le.PutUint64(b[16:], uint64(h.start))
	le.PutUint64(b[24:], uint64(h.length))
	copy(b[32:], h.object[:])
	le.PutUint64(b[48:], h.nonce)
	at := fixedHeader
	for _, sum := range h.sums {
		le.PutUint64(b[at:], sum)
		at += 8
	}
	le.PutUint64(b[at:], xxh3.Hash(b[:at]))
	return b
}

// parseHeader decodes a whole header. Every byte of it is checked.
func parseHeader(b []byte) (header, error) {
	le := binary.LittleEndian
	if len(b) < fixedHeader || string(b[:8]) != fileMagic {
		return header{}, fmt.Errorf("%w: no chunk header", ErrCorrupt)
	}
	if v, bs := le.Uint16(b[8:]), le.Uint32(b[12:]); v != fileVersion || bs != BlockSize {
		return header{}, fmt.Errorf("%w: version %d with blocks of %d", ErrCorrupt, v, bs)
	}
	h := header{
		start:  int64(le.Uint64(b[16:])),
		length: int64(le.Uint64(b[24:])),
		object: fetch.Hash(b[32:48]),
		nonce:  le.Uint64(b[48:]),
	}
	if h.start < 0 || h.length <= 0 || h.length > maxLength || int64(len(b)) != headerSize(h.start, h.length) {
		return header{}, fmt.Errorf("%w: header of %d bytes for [%d, +%d)", ErrCorrupt, len(b), h.start, h.length)
	}
	end := fixedHeader + 8*int(Blocks(h.start, h.length))
	if le.Uint64(b[end:]) != xxh3.Hash(b[:end]) {
		return header{}, fmt.Errorf("%w: header checksum", ErrCorrupt)
	}
	unused := append(append(append([]byte(nil), b[10:12]...), b[56:fixedHeader]...), b[end+8:]...)
	if len(bytes.Trim(unused, "\x00")) > 0 {
		return header{}, fmt.Errorf("%w: reserved bytes of the header are not zero", ErrCorrupt)
	}
	h.sums = make([]uint64, Blocks(h.start, h.length))
	for i := range h.sums {
		h.sums[i] = le.Uint64(b[fixedHeader+8*i:])
	}
	return h, nil
}

// File is an open chunk file. Its methods are safe for concurrent use.
type File struct {
	fd         int
	start, end int64 // position in the object
	Sums       []uint64
	scratch    *sync.Pool // *[BlockSize]byte, for blocks that are requested only in part
}

// Close closes f, which may be nil.
func (f *File) Close() {
	if f != nil {
		unix.Close(f.fd) // read-only or never synced, so an error loses nothing
	}
}

// ReadAt fills p with the object's bytes at pos. It verifies every block that overlaps the range as
// a whole.
func (f *File) ReadAt(p []byte, pos int64) error {
	for len(p) > 0 {
		n := f.wholeBlocks(pos, min(int64(len(p)), readSize))
		var err error
		if n > 0 {
			err = f.readBlocks(p[:n], pos)
		} else {
			buf := f.scratch.Get().(*[BlockSize]byte)
			lo := max(f.start, pos-pos%BlockSize)
			block := firstBlock(buf[:min(BlockSize, f.end-lo)], lo)
			if err = f.readBlocks(block, lo); err == nil {
				n = int64(copy(p, block[pos-lo:]))
			}
			f.scratch.Put(buf)
		}
		if err != nil {
			return err
		}
		p = p[n:]
		pos += n
	}
	return nil
}

// wholeBlocks returns how many of the n bytes at pos can be read as whole blocks. It returns 0 if
// pos is in the middle of a block.
func (f *File) wholeBlocks(pos, n int64) int64 {
	switch end := pos + n; {
	case pos != f.start && pos%BlockSize != 0:
		return 0
	case end == f.end:
		return n
	default:
		return max(0, end-end%BlockSize-pos)
	}
}

// readBlocks reads whole blocks and verifies their checksums.
func (f *File) readBlocks(p []byte, pos int64) error {
	first := f.start / BlockSize
	if err := pread(f.fd, p, headerSize(f.start, f.end-f.start)+pos-first*BlockSize); err != nil {
		return fmt.Errorf("%w: at %d: %w", ErrCorrupt, pos, err)
	}
	for len(p) > 0 {
		block := firstBlock(p, pos)
		if xxh3.Hash(block) != f.Sums[pos/BlockSize-first] {
			return fmt.Errorf("%w: at %d: checksum", ErrCorrupt, pos)
		}
		p = p[len(block):]
		pos += int64(len(block))
	}
	return nil
}

// pread fills p from offset off. Reaching the end of the file is an error.
func pread(fd int, p []byte, off int64) error {
	for len(p) > 0 {
		n, err := unix.Pread(fd, p, off)
		switch {
		case err == unix.EINTR:
		case err != nil:
			return err
		case n == 0:
			return io.ErrUnexpectedEOF
		default:
			p = p[n:]
			off += int64(n)
		}
	}
	return nil
}

// Pwrite writes all of p at off.
func Pwrite(fd int, p []byte, off int64) error {
	for len(p) > 0 {
		n, err := unix.Pwrite(fd, p, off)
		switch {
		case err == unix.EINTR:
		case err != nil:
			return err
		default:
			p = p[n:]
			off += int64(n)
		}
	}
	return nil
}

// PwriteDirect is like pwrite, but writes the whole blocks of p with O_DIRECT if the file system
// supports that. The offset of p within its memory page must then equal the offset of off within
// its block.
func PwriteDirect(fd int, p []byte, off int64) error {
	from := (BlockSize - off%BlockSize) % BlockSize
	to := from + (int64(len(p))-from)/BlockSize*BlockSize
	if to <= from {
		return Pwrite(fd, p, off)
	}
	_, directErr := unix.FcntlInt(uintptr(fd), unix.F_SETFL, unix.O_DIRECT)
	if directErr == nil {
		directErr = Pwrite(fd, p[from:to], off+from)
		if _, err := unix.FcntlInt(uintptr(fd), unix.F_SETFL, 0); err != nil {
			return err
		}
	}
	if directErr != nil { // a failing or full disk returns its error again
		return Pwrite(fd, p, off)
	}
	return errors.Join(Pwrite(fd, p[:from], off), Pwrite(fd, p[to:], off+to))
}

func (f *File) check(id ID) error {
	var st unix.Stat_t
	if err := unix.Fstat(f.fd, &st); err != nil {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	if st.Size != Size(id.Start, id.length()) {
		return fmt.Errorf("%w: %d bytes", ErrCorrupt, st.Size)
	}
	if f.Sums != nil {
		return nil
	}
	b := make([]byte, headerSize(id.Start, id.length()))
	if err := pread(f.fd, b, 0); err != nil {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	h, err := parseHeader(b)
	if err != nil {
		return err
	}
	if h.object != id.Object || h.start != id.Start || h.length != id.length() || h.nonce != id.Nonce {
		return fmt.Errorf("%w: the header is that of another chunk", ErrCorrupt)
	}
	f.Sums = h.sums
	return nil
}
