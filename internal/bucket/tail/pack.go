package tail

import (
	"bytes"
	"encoding/binary"
	"hash"
	"io"
	"sort"

	"github.com/minio/crc64nvme"
	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/objstore"
)

const (
	// MaxPiece is the size in bytes up to which a piece may have more than one batch.
	MaxPiece = 16 << 20
	// TrailerSize is the size of the checksum that follows each piece in a pack.
	TrailerSize = 8

	packHeader = "TIERFSPK\x01\x00\x00\x00" // magic, version, zero
)

// Pack is the content of a pack. It keeps no records in memory. Its checksums come from the bytes
// that the caller has verified and written, and the upload reads those bytes from their sources
// again. If a source has changed by then, the upload does not match its checksum.
type Pack struct {
	ID      PackID
	parts   []part
	size    int64
	crc     hash.Hash64  // of the whole pack
	piece   *xxh3.Hasher // of the bytes written since the last piece
	written int64        // their number
}

// part is a stretch of a pack. It ends where the next one begins.
type part struct {
	position int64
	r        io.ReaderAt
	offset   int64 // in r
}

// NewPack returns a pack without pieces.
func NewPack(id PackID) *Pack {
	p := &Pack{ID: id, crc: crc64nvme.New(), piece: xxh3.New()}
	p.literal([]byte(packHeader))
	return p
}

// Write adds batches to the next piece.
func (p *Pack) Write(batches []byte) {
	_, _ = p.crc.Write(batches) // hashes do not fail
	_, _ = p.piece.Write(batches)
	p.written += int64(len(batches))
}

// EndPiece makes a piece of the bytes that were written since the last one, which are also in r
// from offset on. It returns the piece with its Pack, Position and Size set.
func (p *Pack) EndPiece(piece Piece, r io.ReaderAt, offset int64) Piece {
	piece.Pack = p.ID
	piece.Position = p.size
	piece.Size = p.written
	p.parts = append(p.parts, part{p.size, r, offset})
	p.size += p.written
	p.literal(binary.LittleEndian.AppendUint64(nil, checksum(p.piece.Sum64(), p.ID, piece.Position)))
	p.piece.Reset()
	p.written = 0
	return piece
}

func (p *Pack) literal(b []byte) {
	_, _ = p.crc.Write(b)
	p.parts = append(p.parts, part{p.size, bytes.NewReader(b), 0})
	p.size += int64(len(b))
}

// checksum binds the hash of a piece to its place, so that a misplaced object or range is detected.
func checksum(piece uint64, id PackID, position int64) uint64 {
	le := binary.LittleEndian
	b := le.AppendUint64(make([]byte, 0, 24), piece)
	b = le.AppendUint64(b, uint64(id))
	b = le.AppendUint64(b, uint64(position))
	return xxh3.Hash(b)
}

// Size returns the size of the pack in bytes, including the piece that is being written.
func (p *Pack) Size() int64 { return p.size + p.written }

func (p *Pack) body() objstore.Body {
	return objstore.Body{R: p, Size: p.size, CRC64NVME: p.crc.Sum64()}
}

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
		n += got
		if got < want {
			if err == io.EOF {
				err = io.ErrUnexpectedEOF
			}
			return n, err
		}
	}
	return n, nil
}
