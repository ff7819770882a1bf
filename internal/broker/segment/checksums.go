package segment

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/zeebo/xxh3"
)

// ErrBlockChecksums reports data that is not a valid set of block checksums for the segment.
var ErrBlockChecksums = errors.New("invalid block checksums")

const (
	// checksumBlockSize is the number of segment bytes that each checksum covers. The last block may be
	// shorter.
	checksumBlockSize = 64 << 10

	checksumsMagic   = "TIERFSSU"
	checksumsVersion = 1
	checksumsHeader  = 40
	checksumsTrailer = 8
)

// BlockChecksums contains a checksum for each 64 KiB block of a segment whose own checksums are not
// sufficient to verify its bytes. The stored format is little-endian:
//
//	 0 magic "TIERFSSU"
//	 8 version u16 = 1, 10 zeros u16
//	12 block size in bytes, u32 = 65536
//	16 size of the segment in bytes, u64
//	24 XXH3-128 of the segment, high half first, big-endian
//	40 XXH3-64 of each block, u64, then the XXH3-64 of all preceding bytes
type BlockChecksums struct {
	size   int64
	blocks []uint64
}

// BlockChecksumsSize returns the stored size of the block checksums for a segment of size bytes.
func BlockChecksumsSize(size int64) int64 {
	return checksumsHeader + 8*checksumBlocks(size) + checksumsTrailer
}

func checksumBlocks(size int64) int64 { return (size + checksumBlockSize - 1) / checksumBlockSize }

// A BlockChecksumsWriter computes the block checksums of the bytes written to it. The zero value
// is ready to use. Write
// never fails.
type BlockChecksumsWriter struct {
	sums BlockChecksums
	hash xxh3.Hasher
	have int // bytes written to the current block
}

// Write implements io.Writer.
func (s *BlockChecksumsWriter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n := min(len(rest), checksumBlockSize-s.have)
		_, _ = s.hash.Write(rest[:n])
		s.have += n
		rest = rest[n:]
		if s.have == checksumBlockSize {
			s.endBlock()
		}
	}
	s.sums.size += int64(len(p))
	return len(p), nil
}

func (s *BlockChecksumsWriter) endBlock() {
	s.sums.blocks = append(s.sums.blocks, s.hash.Sum64())
	s.hash.Reset()
	s.have = 0
}

// Marshal returns the checksums in their stored format. hash is the XXH3-128 of the whole segment.
// Write must not be called afterwards.
func (s *BlockChecksumsWriter) Marshal(hash [16]byte) []byte {
	if s.have > 0 {
		s.endBlock()
	}
	le := binary.LittleEndian
	b := append(make([]byte, 0, BlockChecksumsSize(s.sums.size)), checksumsMagic...)
	b = le.AppendUint16(b, checksumsVersion)
	b = le.AppendUint16(b, 0)
	b = le.AppendUint32(b, checksumBlockSize)
	b = le.AppendUint64(b, uint64(s.sums.size))
	b = append(b, hash[:]...)
	for _, sum := range s.sums.blocks {
		b = le.AppendUint64(b, sum)
	}
	return le.AppendUint64(b, xxh3.Hash(b))
}

// ParseBlockChecksums decodes the result of Marshal for a segment of size bytes whose XXH3-128 is hash. Any
// other input results in ErrBlockChecksums.
func ParseBlockChecksums(b []byte, size int64, hash [16]byte) (*BlockChecksums, error) {
	le := binary.LittleEndian
	if size <= 0 || int64(len(b)) != BlockChecksumsSize(size) || string(b[:len(checksumsMagic)]) != checksumsMagic {
		return nil, fmt.Errorf("%w: %d bytes for a segment of %d", ErrBlockChecksums, len(b), size)
	}
	v, unused, block := le.Uint16(b[8:]), le.Uint16(b[10:]), le.Uint32(b[12:])
	if v != checksumsVersion || unused != 0 || block != checksumBlockSize {
		return nil, fmt.Errorf("%w: version %d with blocks of %d", ErrBlockChecksums, v, block)
	}
	body := b[:len(b)-checksumsTrailer]
	if xxh3.Hash(body) != le.Uint64(b[len(body):]) {
		return nil, fmt.Errorf("%w: their own checksum is wrong", ErrBlockChecksums)
	}
	if int64(le.Uint64(b[16:])) != size || [16]byte(b[24:checksumsHeader]) != hash {
		return nil, fmt.Errorf("%w: they belong to another segment", ErrBlockChecksums)
	}
	s := &BlockChecksums{size: size, blocks: make([]uint64, checksumBlocks(size))}
	for i := range s.blocks {
		s.blocks[i] = le.Uint64(body[checksumsHeader+8*i:])
	}
	return s, nil
}

// Starts returns the start positions of the blocks, ascending from 0.
func (s *BlockChecksums) Starts() []int64 {
	out := make([]int64, len(s.blocks))
	for i := range out {
		out[i] = int64(i) * checksumBlockSize
	}
	return out
}

// Cost estimates the memory, in bytes, that s and the result of Starts use.
func (s *BlockChecksums) Cost() int64 { return 16 * int64(len(s.blocks)) }

// Check verifies every complete block in data and returns the number of bytes that these blocks
// cover. at is the position of data in the segment, and must be the start of a block. On an error,
// covered is the position of the corrupt block in data.
func (s *BlockChecksums) Check(at int64, data []byte) (covered int64, err error) {
	if at < 0 || at%checksumBlockSize != 0 || at+int64(len(data)) > s.size {
		return 0, fmt.Errorf("%w: %d bytes at %d of %d", ErrBlockChecksums, len(data), at, s.size)
	}
	for covered < int64(len(data)) {
		n := min(checksumBlockSize, s.size-at-covered)
		if n > int64(len(data))-covered {
			break
		}
		if xxh3.Hash(data[covered:covered+n]) != s.blocks[(at+covered)/checksumBlockSize] {
			return covered, fmt.Errorf("block at %d: %w", at+covered, ErrChecksum)
		}
		covered += n
	}
	return covered, nil
}
