package chunkcache

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"
)

const (
	fileMagic   = "TIERFSCH"
	fileVersion = 2
	blockSize   = 4096 // the page size, because the kernel reads whole pages
	fixedHeader = 64
)

// errBadChunk means that a chunk file is damaged. The chunk is dropped and fetched again.
var errBadChunk = errors.New("bad chunk on the cache's disk")

// blocks returns how many blocks of an object the n bytes at start overlap. The first and the last
// block may be partial. headerSize returns the header size of the file for that range, and fileSize
// the size of the whole file.
func blocks(start, n int64) int64 { return (start%blockSize + n + blockSize - 1) / blockSize }
func headerSize(start, n int64) int64 {
	return (fixedHeader + 8*blocks(start, n) + 8 + blockSize - 1) / blockSize * blockSize
}
func fileSize(start, n int64) int64 { return headerSize(start, n) + start%blockSize + n }

// firstBlock returns the part of p that is in the same block as its first byte, which is at
// position pos of the object.
func firstBlock(p []byte, pos int64) []byte { return p[:min(blockSize-pos%blockSize, int64(len(p)))] }

// header is the header of a chunk file. The package documentation describes its format.
type header struct {
	object hash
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
	le.PutUint32(b[12:], blockSize)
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
		return header{}, fmt.Errorf("%w: no chunk header", errBadChunk)
	}
	if v, bs := le.Uint16(b[8:]), le.Uint32(b[12:]); v != fileVersion || bs != blockSize {
		return header{}, fmt.Errorf("%w: version %d with blocks of %d", errBadChunk, v, bs)
	}
	h := header{
		start:  int64(le.Uint64(b[16:])),
		length: int64(le.Uint64(b[24:])),
		object: hash(b[32:48]),
		nonce:  le.Uint64(b[48:]),
	}
	if h.start < 0 || h.length <= 0 || h.length > maxLength || int64(len(b)) != headerSize(h.start, h.length) {
		return header{}, fmt.Errorf("%w: header of %d bytes for [%d, +%d)", errBadChunk, len(b), h.start, h.length)
	}
	end := fixedHeader + 8*int(blocks(h.start, h.length))
	if le.Uint64(b[end:]) != xxh3.Hash(b[:end]) {
		return header{}, fmt.Errorf("%w: header checksum", errBadChunk)
	}
	unused := append(append(append([]byte(nil), b[10:12]...), b[56:fixedHeader]...), b[end+8:]...)
	if len(bytes.Trim(unused, "\x00")) > 0 {
		return header{}, fmt.Errorf("%w: reserved bytes of the header are not zero", errBadChunk)
	}
	h.sums = make([]uint64, blocks(h.start, h.length))
	for i := range h.sums {
		h.sums[i] = le.Uint64(b[fixedHeader+8*i:])
	}
	return h, nil
}

// maxLength is the largest length that is accepted from a file's name or header.
const maxLength = 1 << 32

// fileName returns the name of e's file in its object's directory. A cache file of another format needs
// another name, so that the scan deletes it.
func fileName(e *extent) string {
	return fmt.Sprintf("%020d_%d_%016x", e.start, e.length(), e.nonce)
}

// parseFileName is the inverse of fileName. It accepts only names that fileName can produce.
func parseFileName(name string) (start, length int64, nonce uint64, ok bool) {
	f := strings.Split(name, "_")
	if len(f) != 3 || len(f[0]) != 20 || len(f[2]) != 16 {
		return 0, 0, 0, false
	}
	start, err1 := strconv.ParseInt(f[0], 10, 64)
	length, err2 := strconv.ParseInt(f[1], 10, 64)
	nonce, err3 := strconv.ParseUint(f[2], 16, 64)
	if errors.Join(err1, err2, err3) != nil || start < 0 || length <= 0 || length > maxLength || start > start+length {
		return 0, 0, 0, false
	}
	e := extent{entry: entry{start: start, end: start + length}, nonce: nonce}
	return start, length, nonce, name == fileName(&e)
}

// chunkFile is an open chunk file. Its methods are safe for concurrent use.
type chunkFile struct {
	fd         int
	start, end int64 // position in the object
	sums       []uint64
}

func (f *chunkFile) close() {
	if f != nil {
		unix.Close(f.fd) // read-only or never synced, so an error loses nothing
	}
}

// readAt fills p with the object's bytes at pos. It verifies every block that overlaps the range as
// a whole. scratch provides a *[blockSize]byte for blocks that are requested only in part.
func (f *chunkFile) readAt(p []byte, pos int64, scratch *sync.Pool) error {
	for len(p) > 0 {
		n := f.wholeBlocks(pos, min(int64(len(p)), readSize))
		var err error
		if n > 0 {
			err = f.readBlocks(p[:n], pos)
		} else {
			buf := scratch.Get().(*[blockSize]byte)
			lo := max(f.start, pos-pos%blockSize)
			block := firstBlock(buf[:min(blockSize, f.end-lo)], lo)
			if err = f.readBlocks(block, lo); err == nil {
				n = int64(copy(p, block[pos-lo:]))
			}
			scratch.Put(buf)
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
func (f *chunkFile) wholeBlocks(pos, n int64) int64 {
	switch end := pos + n; {
	case pos != f.start && pos%blockSize != 0:
		return 0
	case end == f.end:
		return n
	default:
		return max(0, end-end%blockSize-pos)
	}
}

// readBlocks reads whole blocks and verifies their checksums.
func (f *chunkFile) readBlocks(p []byte, pos int64) error {
	first := f.start / blockSize
	if err := pread(f.fd, p, headerSize(f.start, f.end-f.start)+pos-first*blockSize); err != nil {
		return fmt.Errorf("%w: at %d: %w", errBadChunk, pos, err)
	}
	for len(p) > 0 {
		block := firstBlock(p, pos)
		if xxh3.Hash(block) != f.sums[pos/blockSize-first] {
			return fmt.Errorf("%w: at %d: checksum", errBadChunk, pos)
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

// pwrite writes all of p at off.
func pwrite(fd int, p []byte, off int64) error {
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

// pwriteDirect is like pwrite, but writes the whole blocks of p with O_DIRECT if the file system
// supports that. The offset of p within its memory page must then equal the offset of off within
// its block.
func pwriteDirect(fd int, p []byte, off int64) error {
	from := (blockSize - off%blockSize) % blockSize
	to := from + (int64(len(p))-from)/blockSize*blockSize
	if to <= from {
		return pwrite(fd, p, off)
	}
	_, directErr := unix.FcntlInt(uintptr(fd), unix.F_SETFL, unix.O_DIRECT)
	if directErr == nil {
		directErr = pwrite(fd, p[from:to], off+from)
		if _, err := unix.FcntlInt(uintptr(fd), unix.F_SETFL, 0); err != nil {
			return err
		}
	}
	if directErr != nil { // a failing or full disk returns its error again
		return pwrite(fd, p, off)
	}
	return errors.Join(pwrite(fd, p[:from], off), pwrite(fd, p[to:], off+to))
}
