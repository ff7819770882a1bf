// Package tailtest writes tails into a store, for the tests of their readers.
package tailtest

import (
	"bytes"
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
)

// Partition is a partition of an index, and the contents of further pieces.
type Partition struct {
	tail.Partition
	// Data has the record batches of one piece in each element, in ascending order. The pieces'
	// offsets, epochs and timestamps come from the batches. Watermark defaults to their end.
	Data [][]byte
	// From, unless it is 0, is an offset before its first batch at which the first piece begins.
	From uint64
}

// Write adds partitions to an index, and stores it in the key directory dir, {prefix}/{volume}. Each
// piece gets a pack of its own. Write returns the location and the index as stored.
func Write(t testing.TB, s *bucket.Bucket, dir string, x tail.Index, partitions ...Partition) (tail.Location, *tail.Index) {
	t.Helper()
	at := tail.Location{Dir: dir, ID: tail.IDOf(x.Volume, x.Cluster)}
	x.Partitions = slices.Clone(x.Partitions)
	x.Packs = maps.Collect(maps.All(x.Packs))
	x.Encrypted = maps.Clone(x.Encrypted)
	for _, p := range partitions {
		p.Pieces = slices.Clone(p.Pieces)
		for _, data := range p.Data {
			pack := tail.NewPack(tail.PackID(rand.Uint64()))
			pack.Write(data)
			p.Pieces = append(p.Pieces, pack.EndPiece(describe(t, data), bytes.NewReader(data), 0))
			stored, err := at.WritePack(t.Context(), s, pack)
			if err != nil {
				t.Fatal(err)
			}
			x.AddPack(pack.ID, stored)
		}
		if p.From > 0 {
			p.Pieces[0].From = p.From
		}
		if p.Watermark == 0 && len(p.Pieces) > 0 {
			p.Watermark = p.Pieces[len(p.Pieces)-1].Next
		}
		x.Partitions = append(x.Partitions, p.Partition)
	}
	if err := at.WriteIndex(t.Context(), s, &x); err != nil {
		t.Fatal(err)
	}
	return at, &x
}

func describe(t testing.TB, data []byte) tail.Piece {
	t.Helper()
	piece := tail.Piece{Size: int64(len(data)), Epoch: kafka.NoEpoch, NoTransactions: true}
	err := segment.Headers(bytes.NewReader(data), 0, piece.Size, segment.Kafka, func(b segment.Batch) error {
		if b.Position == 0 {
			piece.From = b.Base
		}
		if !b.Old {
			piece.Epoch = int32(binary.BigEndian.Uint32(data[b.Position+12:]))
		}
		if role, _, _ := kafka.RoleOf(data[b.Position:]); role != kafka.Outside {
			piece.NoTransactions = false
		}
		piece.Next = b.Last + 1
		piece.MaxTimestamp = max(piece.MaxTimestamp, b.MaxTimestamp)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return piece
}
