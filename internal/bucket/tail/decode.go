package tail

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/klauspost/compress/flate" // decompresses faster than the standard library
	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket/codec"
)

// Decode is the inverse of [Encode]. It fails with [ErrCorrupt] or [ErrNewer].
func Decode(b []byte) (*Index, error) { return decode(b, nil) }

// decode omits the partitions for whose names wanted returns false, unless that is nil.
func decode(b []byte, wanted func(name string) bool) (*Index, error) {
	compressed, version, err := verifyIndex(b)
	if err != nil {
		return nil, err
	}
	plain, err := io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(compressed)), maxIndexSize))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	x, err := decodeColumns(plain, version, wanted)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return x, nil
}

// verifyIndex checks the header and the checksum of an index, and returns the bytes between them.
func verifyIndex(b []byte) (compressed []byte, version uint16, err error) {
	le := binary.LittleEndian
	if len(b) < headerSize+8 || string(b[:len(indexMagic)]) != indexMagic {
		return nil, 0, fmt.Errorf("%w: not a tail index", ErrCorrupt)
	}
	content := b[:len(b)-8]
	if xxh3.Hash(content) != le.Uint64(b[len(content):]) {
		return nil, 0, fmt.Errorf("%w: the index does not match its checksum", ErrCorrupt)
	}
	version = le.Uint16(b[len(indexMagic):])
	if version > encryptedVersion {
		return nil, 0, fmt.Errorf("%w (format version %d)", ErrNewer, version)
	}
	return content[headerSize:], version, nil
}

var errColumn = errors.New("a column ends early")

// decoder reads columns. After an error all values are zero.
type decoder struct {
	col   [columns][]byte
	packs []PackID
	end   map[PackID]int64
	err   error
}

func decodeColumns(plain []byte, version uint16, wanted func(name string) bool) (*Index, error) {
	d := &decoder{end: map[PackID]int64{}}
	for i := range d.col {
		if i >= colFlags && len(plain) == 0 {
			break
		}
		size, n := binary.Uvarint(plain)
		if n <= 0 || size > uint64(len(plain)-n) {
			return nil, errColumn
		}
		d.col[i], plain = plain[n:n+int(size)], plain[n+int(size):]
	}
	x := &Index{
		Volume: d.string(colHead), Cluster: d.string(colHead), Node: d.string(colHead),
		Clone: d.uint(colHead) != 0, State: State(d.uint(colHead)), Written: d.time(colHead),
		Packs: map[PackID]int64{},
	}
	packs, partitions := d.uint(colHead), d.uint(colHead)
	for id := PackID(0); packs > 0 && d.err == nil; packs-- {
		id += PackID(d.uint(colPacks))
		x.AddPack(id, d.pack(version))
		d.packs = append(d.packs, id)
	}
	d.addEntries(x, partitions, wanted)
	if d.err != nil {
		return nil, d.err
	}
	return x, x.validate()
}

// addEntries decodes count entries, and adds the wanted ones to x. The others must be decoded too,
// because each piece's position depends on the earlier ones, but they all share the same memory.
func (d *decoder) addEntries(x *Index, count uint64, wanted func(name string) bool) {
	written := x.Written.UnixMilli()
	var entries []*Partition
	omitted := new(Partition)
	for ; count > 0 && d.err == nil; count-- {
		p := omitted
		name := d.string(colNames)
		if wanted == nil || wanted(name) {
			p = new(Partition)
		}
		p.Name = name
		d.partition(p, written)
		entries = append(entries, p)
	}
	hasReplaced := len(d.col[colShape]) > 0
	hasErasure := len(d.col[colErasure]) > 0
	hasFinal := len(d.col[colCRC]) > 0
	for _, p := range entries {
		p.Final = hasFinal && d.uint(colCRC) != 0
		if hasErasure {
			p.InLog = d.seconds(x.Written)
		}
		if hasReplaced {
			p.Replaced = d.appendPieces(p.Replaced[:0], p, written)
		}
		if p != omitted {
			x.addEntry(*p)
		}
	}
	if hasErasure {
		x.Erasure = d.erasure(x.Written)
	}
}

func (d *decoder) pack(version uint16) StoredPack {
	p := StoredPack{Size: int64(d.uint(colPacks))}
	if version < encryptedVersion {
		return p
	}
	kind := d.uint(colPacks)
	p.Encrypted = kind != packPlain
	if kind >= packWithKey {
		p.Key = new(codec.FileKey)
		if key := d.string(colPacks); kind > packWithKey || len(key) != len(p.Key) {
			d.err = errors.New("the key of a pack is invalid")
		} else {
			copy(p.Key[:], key)
		}
	}
	return p
}

// partition decodes what follows the name of an entry into p, and reuses its slices.
func (d *decoder) partition(p *Partition, written int64) {
	p.TopicID = d.string(colNames)
	p.Removed = d.time(colEpochs)
	p.Epochs = p.Epochs[:0]
	var e kafka.Epoch
	for n := d.uint(colEpochs); n > 0 && d.err == nil; n-- {
		e = kafka.Epoch{Epoch: e.Epoch + int32(d.int(colEpochs)), Start: d.delta(colEpochs, e.Start)}
		p.Epochs = append(p.Epochs, e)
	}
	p.Start = d.uint(colOffsets)
	p.Uploaded = d.delta(colOffsets, p.Start)
	p.Watermark = d.delta(colOffsets, p.Uploaded)
	p.LastCRC = uint32(d.uint(colCRC))
	p.Pieces = d.appendPieces(p.Pieces[:0], p, written)
}

func (d *decoder) appendPieces(pieces []Piece, p *Partition, written int64) []Piece {
	piece := Piece{Next: p.Uploaded}
	pack := int64(0)
	stamp := written
	count := d.uint(colShape)
	pieces = slices.Grow(pieces, int(min(count, uint64(len(d.col[colSize])))))
	for n := count; n > 0 && d.err == nil; n-- {
		pack += d.int(colPack)
		if pack < 0 || pack >= int64(len(d.packs)) {
			d.err = fmt.Errorf("%s: a piece is in an unknown pack", p.Name)
			break
		}
		piece.Pack = d.packs[pack]
		piece.Position = d.end[piece.Pack] + d.int(colShape)
		piece.From = d.delta(colShape, piece.Next)
		piece.Epoch += int32(d.int(colShape))
		piece.Level = uint8(d.uint(colShape))
		piece.Size = int64(d.uint(colSize))
		piece.Next = piece.From + d.uint(colCount)
		stamp += d.int(colTime)
		piece.MaxTimestamp = stamp * 1000
		piece.NoTransactions = len(d.col[colFlags]) > 0 && d.uint(colFlags)&flagNoTransactions != 0
		d.end[piece.Pack] = piece.Position + piece.Size + TrailerSize
		pieces = append(pieces, piece)
	}
	return pieces
}

func (d *decoder) uint(col int) uint64 {
	v, n := binary.Uvarint(d.col[col])
	if n <= 0 {
		d.err = errColumn
	}
	if d.err != nil {
		return 0
	}
	d.col[col] = d.col[col][n:]
	return v
}

// int decodes the zigzag encoding of binary.AppendVarint.
func (d *decoder) int(col int) int64 {
	v := d.uint(col)
	return int64(v>>1) ^ -int64(v&1)
}

func (d *decoder) delta(col int, base uint64) uint64 { return base + uint64(d.int(col)) }

func (d *decoder) string(col int) string {
	n := d.uint(col)
	if n > uint64(len(d.col[col])) {
		d.err = errColumn
		return ""
	}
	s := string(d.col[col][:n])
	d.col[col] = d.col[col][n:]
	return s
}

func (d *decoder) time(col int) time.Time {
	if n := d.int(col); n != 0 {
		return time.Unix(0, n).UTC()
	}
	return time.Time{}
}
