package tail

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Summary locates the excerpts of one version of an index, with which other volumes avoid reading all
// of it. The excerpts, called sections, are the pieces of a pack that only the index's metadata names.
// Each is encrypted by itself, because a range of an encrypted object costs 64 KiB. No recovery reads
// a summary.
type Summary struct {
	Pack   PackID
	Digest uint64 // identifies the content of the section [CommonSlot]
	Slots  uint64 // see [Summary.SlotOf]
	Size   int64  // of the pack in bytes; only its writer knows it
	sizes  map[Slot]int64
}

// Slot identifies a section of a summary.
type Slot uint64

const (
	// CommonSlot has the section for all readers.
	CommonSlot Slot = 0
	// ChangesSlot has the recent changes of that section, if there are any.
	ChangesSlot Slot = 1
)

const (
	summaryKey = "summary" // in the metadata of an index
	// maxSections keeps that metadata below its limit of 2 KiB. More readers share sections.
	maxSections = 256
)

// NewSummary returns a summary without sections, for a number of readers.
func NewSummary(pack PackID, digest uint64, readers int) *Summary {
	s := &Summary{Pack: pack, Digest: digest, Slots: 1 << 14, sizes: map[Slot]int64{}}
	if readers > maxSections {
		s.Slots = maxSections
	}
	return s
}

// SlotOf returns the slot of the section for a volume, which other volumes may share.
func (s *Summary) SlotOf(reader ID) Slot { return Slot(2 + uint64(reader)%s.Slots) }

// WriteSummary stores the pack of a summary. No section may be empty.
func (l Location) WriteSummary(ctx context.Context, store *bucket.Bucket, s *Summary, sections map[Slot][]byte) error {
	key := l.PackKey(s.Pack)
	p := NewPack(s.Pack)
	for _, slot := range slices.Sorted(maps.Keys(sections)) {
		sealed, err := codec.Seal(ctx, store.Keys(), key, sections[slot])
		if err != nil {
			return err
		}
		p.Write(sealed)
		s.sizes[slot] = p.EndPiece(Piece{}, bytes.NewReader(sealed), 0).Size
	}
	s.Size = p.Size()
	_, err := put(ctx, store, nil, key, p.body(), objstore.PutOptions{})
	return err
}

// ReadSection returns a section with one GET, or nil if the summary has none in the slot. It fails like
// [Location.ReadPiece].
func (l Location) ReadSection(ctx context.Context, store *bucket.Bucket, s *Summary, slot Slot) ([]byte, error) {
	piece := Piece{Pack: s.Pack, Position: int64(len(packHeader)), Size: s.sizes[slot]}
	if piece.Size == 0 {
		return nil, nil
	}
	for other, size := range s.sizes {
		if other < slot {
			piece.Position += size + TrailerSize
		}
	}
	sealed, err := l.ReadPiece(ctx, store, &Index{}, piece)
	if err != nil {
		return nil, err
	}
	return codec.Unseal(ctx, store.Keys(), l.PackKey(s.Pack), sealed)
}

func (s *Summary) metadata() string {
	values := []uint64{uint64(s.Pack), s.Digest, s.Slots}
	var previous Slot
	for _, slot := range slices.Sorted(maps.Keys(s.sizes)) {
		values = append(values, uint64(slot-previous), uint64(s.sizes[slot]))
		previous = slot
	}
	return base64.RawURLEncoding.EncodeToString(AppendVarints(nil, values...))
}

// SummaryOf returns the summary that the result of a HEAD of an index names, or nil.
func SummaryOf(index objstore.Info) *Summary {
	b, err := base64.RawURLEncoding.DecodeString(index.Metadata[summaryKey])
	in := Varints{Rest: b}
	s := &Summary{Pack: PackID(in.Next()), Digest: in.Next(), Slots: in.Next(), sizes: map[Slot]int64{}}
	for slot := CommonSlot; len(in.Rest) > 0; {
		slot += Slot(in.Next())
		s.sizes[slot] = int64(in.UpTo(MaxPiece))
	}
	if err != nil || in.Failed || s.Slots == 0 {
		return nil
	}
	return s
}

// AppendVarints appends unsigned varints to b.
func AppendVarints(b []byte, values ...uint64) []byte {
	for _, v := range values {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

// Varints reads unsigned varints. After a failure Rest is empty, and all values are zero.
type Varints struct {
	Rest   []byte
	Failed bool
}

// Next returns the next value.
func (in *Varints) Next() uint64 { return in.UpTo(math.MaxUint64) }

// Count returns the next value, which is the length of a list that follows.
func (in *Varints) Count() uint64 { return in.UpTo(uint64(len(in.Rest))) }

// UpTo returns the next value, and fails if it exceeds a limit.
func (in *Varints) UpTo(limit uint64) uint64 {
	v, n := binary.Uvarint(in.Rest)
	if n <= 0 || v > limit {
		*in = Varints{Failed: true}
		return 0
	}
	in.Rest = in.Rest[n:]
	return v
}
