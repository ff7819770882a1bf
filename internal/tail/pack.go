package tail

import (
	"bytes"
	"encoding/binary"
	"io"
	"sort"

	"github.com/zeebo/xxh3"
)

const (
	// MaxPiece is the size in bytes up to which a piece may have more than one batch.
	MaxPiece = 16 << 20
	// TrailerSize is the size of the checksum that follows each piece in a pack.
	TrailerSize = 8

	packHeader = "TIERFSPK\x01\x00\x00\x00" // magic, version, zero
)

// Pack is the content of a pack. It keeps no records in memory, but reads them from their sources
// whenever it is read.
type Pack struct {
	ID    PackID
	parts []part
	size  int64
}

// part is a stretch of a pack. It ends where the next one begins.
type part struct {
	position int64
	r        io.ReaderAt
	offset   int64 // in r
}

// NewPack returns a pack without pieces.
func NewPack(id PackID) *Pack {
	p := &Pack{ID: id}
	p.append(bytes.NewReader([]byte(packHeader)), 0, int64(len(packHeader)))
	return p
}

// Add appends piece.Size bytes of r from offset on, whose XXH3-64 is hash. It returns the piece
// with its Pack and Position set.
func (p *Pack) Add(piece Piece, r io.ReaderAt, offset int64, hash uint64) Piece {
	piece.Pack, piece.Position = p.ID, p.size
	p.append(r, offset, piece.Size)
	p.append(bytes.NewReader(binary.LittleEndian.AppendUint64(nil, checksum(hash, p.ID, piece.Position))), 0, TrailerSize)
	return piece
}

func (p *Pack) append(r io.ReaderAt, offset, size int64) {
	p.parts = append(p.parts, part{p.size, r, offset})
	p.size += size
}

// checksum binds the hash of a piece to its place, so that a misplaced object or range is detected.
func checksum(hash uint64, id PackID, position int64) uint64 {
	le := binary.LittleEndian
	return xxh3.Hash(le.AppendUint64(le.AppendUint64(le.AppendUint64(make([]byte, 0, 24), hash), uint64(id)), uint64(position)))
}

// Size returns the size of the pack in bytes.
func (p *Pack) Size() int64 { return p.size }

// Empty reports whether the pack has no pieces.
func (p *Pack) Empty() bool { return len(p.parts) == 1 }

// ReadAt implements io.ReaderAt. It fails with io.ErrUnexpectedEOF if a source has become shorter.
func (p *Pack) ReadAt(b []byte, off int64) (n int, err error) {
	i := sort.Search(len(p.parts), func(i int) bool { return p.parts[i].position > off }) - 1
	for ; n < len(b); i++ {
		at := off + int64(n)
		if i < 0 || at >= p.size {
			return n, io.EOF
		}
		end := p.size
		if i+1 < len(p.parts) {
			end = p.parts[i+1].position
		}
		want := int(min(int64(len(b)-n), end-at))
		got, err := p.parts[i].r.ReadAt(b[n:n+want], p.parts[i].offset+at-p.parts[i].position)
		if n += got; got < want {
			if err == io.EOF {
				err = io.ErrUnexpectedEOF
			}
			return n, err
		}
	}
	return n, nil
}
