package tail

import (
	"bytes"
	"compress/flate"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

const (
	indexMagic = "TIERFSTI"
	// Only an index with an encrypted pack has encryptedVersion.
	plainVersion     = 1
	encryptedVersion = 2
	headerSize       = 12        // magic, version, zero
	maxIndexSize     = 256 << 20 // bytes, both before and after compression
)

// An index is written in every interval, so its size adds to the cost of every record. Values of one
// kind are stored together in a column, mostly as differences, because they then compress well.
const (
	colHead = iota
	colNames
	colPacks
	colEpochs
	colOffsets
	colCRC
	colShape // the fields of pieces that are nearly always the same
	colPack
	colSize
	colCount
	colTime
	colFlags   // optional; versions up to 0.6.0 neither write nor read it
	colErasure // optional; versions up to 0.9.0 neither write nor read it
	columns
)

// flagNoTransactions is the bit of [Piece.NoTransactions] in colFlags.
const flagNoTransactions = 1

// In encryptedVersion, one of these values follows the size of each pack.
const (
	packPlain = iota
	packEncrypted
	packWithKey // followed by the key, as a string
)

type encoder struct {
	col    [columns][]byte
	number map[PackID]int   // the packs in ascending order
	end    map[PackID]int64 // of the pack's last encoded piece
}

func (e *encoder) uint(col int, v uint64) { e.col[col] = binary.AppendUvarint(e.col[col], v) }
func (e *encoder) int(col int, v int64)   { e.col[col] = binary.AppendVarint(e.col[col], v) }

func (e *encoder) bool(col int, v bool) {
	if v {
		e.uint(col, 1)
	} else {
		e.uint(col, 0)
	}
}

// delta encodes v relative to base. The difference wraps around.
func (e *encoder) delta(col int, v, base uint64) { e.int(col, int64(v-base)) }

func (e *encoder) string(col int, s string) {
	e.uint(col, uint64(len(s)))
	e.col[col] = append(e.col[col], s...)
}

func (e *encoder) time(col int, t time.Time) {
	if t.IsZero() {
		e.int(col, 0)
		return
	}
	e.int(col, t.UnixNano())
}

// Encode returns the encoding of an index, which includes the keys of its packs. It fails for an
// index that [Decode] would refuse.
func Encode(x *Index) ([]byte, error) {
	if err := x.validate(); err != nil {
		return nil, fmt.Errorf("encode a tail index: %w", err)
	}
	e := &encoder{number: map[PackID]int{}, end: map[PackID]int64{}}
	e.head(x)
	entries := x.Entries()
	for _, p := range entries {
		e.partition(&p, x.Written.UnixMilli())
	}
	// Versions up to 0.4.0 ignore the rest of each column.
	if slices.ContainsFunc(entries, func(p Partition) bool { return len(p.Replaced) > 0 }) {
		for _, p := range entries {
			e.pieces(p.Replaced, p.Uploaded, x.Written.UnixMilli())
		}
	}
	if slices.ContainsFunc(entries, func(p Partition) bool { return p.Final }) {
		for _, p := range entries {
			e.bool(colCRC, p.Final)
		}
	}
	if x.Erasure != nil {
		e.erasure(x, entries)
	}
	out := bytes.NewBufferString(indexMagic)
	version := byte(plainVersion)
	if len(x.Encrypted) > 0 {
		version = encryptedVersion
	}
	out.Write([]byte{version, 0, 0, 0})
	e.deflate(out)
	return binary.LittleEndian.AppendUint64(out.Bytes(), xxh3.Hash(out.Bytes())), nil
}

// deflate appends the columns to out as a DEFLATE stream.
func (e *encoder) deflate(out *bytes.Buffer) {
	size := 0
	for i, col := range e.col {
		if i == colErasure && len(col) == 0 {
			break
		}
		e.col[i] = append(binary.AppendUvarint(nil, uint64(len(col))), col...)
		size += len(e.col[i])
	}
	if size < 1<<10 { // one uncompressed block, because a compressor allocates about 1 MiB
		out.Write([]byte{1, byte(size), byte(size >> 8), ^byte(size), ^byte(size >> 8)})
		out.Write(slices.Concat(e.col[:]...))
		return
	}
	// The lower levels use a faster encoder, whose indexes are 4 % larger.
	const level = 7
	// The level is valid, and writes to a bytes.Buffer do not fail.
	w, _ := flate.NewWriter(out, level)
	for _, col := range e.col {
		_, _ = w.Write(col)
		if len(col) > 256 {
			_ = w.Flush() // gives each column its own Huffman codes
		}
	}
	_ = w.Close()
}

func (e *encoder) head(x *Index) {
	e.string(colHead, x.Volume)
	e.string(colHead, x.Cluster)
	e.string(colHead, x.Node)
	e.bool(colHead, x.Clone)
	e.uint(colHead, uint64(x.State))
	e.time(colHead, x.Written)
	e.uint(colHead, uint64(len(x.Packs)))
	e.uint(colHead, uint64(len(x.Partitions)+len(x.History)))
	previous := PackID(0)
	for i, id := range slices.Sorted(maps.Keys(x.Packs)) {
		e.uint(colPacks, uint64(id-previous))
		e.uint(colPacks, uint64(x.Packs[id]))
		e.number[id] = i
		previous = id
		switch p := x.Pack(id); {
		case p.Key != nil:
			e.uint(colPacks, packWithKey)
			e.string(colPacks, string(p.Key[:]))
		case p.Encrypted:
			e.uint(colPacks, packEncrypted)
		case len(x.Encrypted) > 0:
			e.uint(colPacks, packPlain)
		}
	}
}

func (e *encoder) partition(p *Partition, written int64) {
	e.string(colNames, p.Name)
	e.string(colNames, p.TopicID)
	e.time(colEpochs, p.Removed)
	e.uint(colEpochs, uint64(len(p.Epochs)))
	var before kafka.Epoch
	for _, one := range p.Epochs {
		e.int(colEpochs, int64(one.Epoch)-int64(before.Epoch))
		e.delta(colEpochs, one.Start, before.Start)
		before = one
	}
	e.uint(colOffsets, p.Start)
	e.delta(colOffsets, p.Uploaded, p.Start)
	e.delta(colOffsets, p.Watermark, p.Uploaded)
	e.uint(colCRC, uint64(p.LastCRC))
	e.pieces(p.Pieces, p.Uploaded, written)
}

func (e *encoder) pieces(pieces []Piece, uploaded uint64, written int64) {
	e.uint(colShape, uint64(len(pieces)))
	last := Piece{Next: uploaded}
	pack := 0
	stamp := written
	for _, piece := range pieces {
		e.int(colPack, int64(e.number[piece.Pack]-pack))
		e.int(colShape, piece.Position-e.end[piece.Pack])
		e.delta(colShape, piece.From, last.Next)
		e.int(colShape, int64(piece.Epoch)-int64(last.Epoch))
		e.uint(colShape, uint64(piece.Level))
		e.uint(colSize, uint64(piece.Size))
		e.uint(colCount, piece.Next-piece.From)
		e.int(colTime, piece.MaxTimestamp/1000-stamp)
		e.uint(colFlags, piece.flags())
		last = piece
		pack = e.number[piece.Pack]
		stamp = piece.MaxTimestamp / 1000
		e.end[piece.Pack] = piece.Position + piece.Size + TrailerSize
	}
}

func (p Piece) flags() uint64 {
	if p.NoTransactions {
		return flagNoTransactions
	}
	return 0
}

// maxBatch is the size of the largest batch whose length Kafka's format can express.
const maxBatch = 12 + 1<<31

// validate checks what the readers of an index rely on.
func (x *Index) validate() error {
	if x.State > Disabled {
		return fmt.Errorf("unknown state %d", x.State)
	}
	for _, p := range x.Entries() {
		for i, e := range p.Epochs {
			outOfOrder := i > 0 && (e.Epoch <= p.Epochs[i-1].Epoch || e.Start < p.Epochs[i-1].Start)
			if e.Epoch < 0 || outOfOrder {
				return fmt.Errorf("%s: the leader epochs do not ascend", p.Name)
			}
		}
		for i, piece := range append(slices.Clip(p.Pieces), p.Replaced...) {
			overlaps := i > 0 && i < len(p.Pieces) && piece.From < p.Pieces[i-1].Next
			if piece.From >= piece.Next || overlaps {
				return fmt.Errorf("%s: the pieces do not ascend at offset %d", p.Name, piece.From)
			}
			size := x.Pack(piece.Pack).contentSize()
			badSize := size <= 0 || piece.Size <= 0 || piece.Size > maxBatch
			if badSize || piece.Position < 0 || piece.Position > size-piece.Size-TrailerSize {
				return fmt.Errorf("%s: the piece at offset %d is not inside a pack", p.Name, piece.From)
			}
		}
	}
	return nil
}
