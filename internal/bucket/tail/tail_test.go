package tail_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/bucket/tail/tailtest"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

func randomIndex(seed uint64, partitions int) *tail.Index {
	r := rand.New(rand.NewPCG(seed, 0))
	x := &tail.Index{
		Volume: "v", Cluster: "c", Node: "1", Clone: r.IntN(2) == 0, State: tail.State(r.IntN(3)),
		Written: time.Unix(0, r.Int64()).UTC(), Packs: map[tail.PackID]int64{},
	}
	packs := []tail.PackID{tail.PackID(r.Uint64()), tail.PackID(r.Uint64()), 0}
	for _, id := range packs {
		x.Packs[id] = 1 << 40
	}
	for i := range partitions {
		p := tail.Partition{Name: fmt.Sprint("t-", i), TopicID: "id", Start: r.Uint64(), Uploaded: r.Uint64(), Watermark: r.Uint64(), LastCRC: r.Uint32()}
		if r.IntN(2) == 0 {
			p.Removed = time.Unix(0, r.Int64()).UTC()
		}
		p.Final = seed%2 == 0 && i%3 == 0
		next := r.Uint64N(1 << 62)
		for j := range r.IntN(5) {
			from := next + r.Uint64N(2)
			next = from + 1 + r.Uint64N(1000)
			p.Epochs = append(p.Epochs, kafka.Epoch{Epoch: int32(3 * j), Start: from})
			p.Pieces = append(p.Pieces, tail.Piece{
				Pack: packs[r.IntN(3)], Position: r.Int64N(1 << 30), Size: 1 + r.Int64N(1<<30), From: from, Next: next,
				Epoch: r.Int32N(9) - 1, MaxTimestamp: r.Int64() / 1000 * 1000, Level: uint8(r.IntN(256)), NoTransactions: from%2 == 0,
			})
		}
		x.Partitions = append(x.Partitions, p)
		if i%2 == 1 {
			x.History = append(x.History, tail.Removal{
				Name: p.Name, TopicID: p.TopicID, Removed: time.Unix(0, r.Int64()).UTC(), Until: time.Unix(0, r.Int64()).UTC(),
				Cleaned: r.IntN(2) == 0, Pieces: p.Pieces, Start: r.Uint64N(2) * p.Start,
			})
		}
	}
	return x
}

func encode(t testing.TB, x *tail.Index) []byte {
	t.Helper()
	b, err := tail.Encode(x)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// reseal gives a changed index a valid checksum.
func reseal(b []byte) []byte {
	content := b[: len(b)-8 : len(b)-8]
	return binary.LittleEndian.AppendUint64(content, xxh3.Hash(content))
}

func TestIndexRoundTrip(t *testing.T) {
	for seed := range uint64(40) {
		want := randomIndex(seed, int(seed))
		got, err := tail.Decode(encode(t, want))
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Fatalf("seed %d: %v\n%s", seed, err, diff)
		}
	}
}

// A decoder that does not know the history reads the same bytes as further partitions. It ignores
// them, because they are removed replicas of topics that do not exist.
func TestHistoryIsEncodedAsRemovedReplicas(t *testing.T) {
	x := randomIndex(1, 10)
	old := *x
	old.Partitions = x.Entries()
	old.History = nil
	if !bytes.Equal(encode(t, x), encode(t, &old)) || len(old.Partitions) != 15 {
		t.Fatal("the history is not encoded as partitions")
	}
	for _, p := range old.Partitions[len(x.Partitions):] {
		if p.Removed.IsZero() || !strings.HasPrefix(p.TopicID, "id:") {
			t.Errorf("an older version would use %+v", p)
		}
	}
}

// An entry of a kind that a later version may add stays a removed replica.
func TestUnknownKindsAreNoHistory(t *testing.T) {
	for _, id := range []string{"id:", "id:removed", "id:removed:x", "id:removed:1:2", "id:later:1"} {
		x, err := tail.Decode(encode(t, &tail.Index{Partitions: []tail.Partition{{Name: "t-0", TopicID: id}}}))
		if err != nil || len(x.History) > 0 || x.Partitions[0].TopicID != id {
			t.Errorf("%q: %+v, %v", id, x, err)
		}
	}
}

func TestDamagedAndNewerIndexes(t *testing.T) {
	b := encode(t, randomIndex(1, 3))
	for i := range b {
		flipped := bytes.Clone(b)
		flipped[i] ^= 1
		for _, damaged := range [][]byte{flipped, b[:i]} {
			if _, err := tail.Decode(damaged); !errors.Is(err, tail.ErrCorrupt) {
				t.Fatalf("byte %d: %v", i, err)
			}
		}
	}
	b[8] = 3
	if _, err := tail.Decode(reseal(b)); !errors.Is(err, tail.ErrNewer) {
		t.Errorf("version 3: %v", err)
	}
}

func FuzzDecode(f *testing.F) {
	for seed := range uint64(4) {
		x := randomIndex(seed, int(seed))
		f.Add(encode(f, x))
		x.AddPack(1, tail.StoredPack{Size: codec.EncryptedSize(100), Encrypted: true})
		x.AddPack(2, tail.StoredPack{Size: codec.EncryptedSize(100), Encrypted: true, Key: &codec.FileKey{1}})
		f.Add(encode(f, x))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) < 8 {
			return
		}
		x, err := tail.Decode(reseal(b))
		if err != nil {
			return
		}
		if _, err := tail.Decode(encode(t, x)); err != nil {
			t.Fatal(err)
		}
	})
}

func TestKeys(t *testing.T) {
	at := tail.Location{Dir: "p/v", ID: 0xab}
	index, pack := "p/v/.tierfs/tail-00000000000000ab", "p/v/.tierfs/pack-00000000000000ab-0000000000000007"
	if got, ok := tail.ParseIndexKey(index); !ok || got != at {
		t.Errorf("got %v, %v", got, ok)
	}
	if got, id, ok := tail.ParsePackKey(pack); !ok || got != at || id != 7 {
		t.Errorf("got %v, %v, %v", got, id, ok)
	}
	for _, key := range []string{"", index + ".bak", pack + "0", "p/v/.tierfs/tail-ab", "p/v/.tierfs/manifest"} {
		_, isIndex := tail.ParseIndexKey(key)
		if _, _, isPack := tail.ParsePackKey(key); isIndex || isPack {
			t.Errorf("%q was accepted", key)
		}
	}
}

// A batch's own checksum does not cover its offset, but that of the piece does.
func TestReadPiece(t *testing.T) {
	store := sim.New(sim.Options{})
	log, _, _ := segmenttest.Kafka(10, 3, 2, 20)
	at, x := tailtest.Write(t, bucket.Plain(store), "p/v", tail.Index{}, tailtest.Partition{Data: [][]byte{log}})
	piece := x.Partitions[0].Pieces[0]
	if got, err := at.ReadPiece(t.Context(), bucket.Plain(store), x, piece); err != nil || !bytes.Equal(got, log) ||
		piece.From != 10 || piece.Next != 16 {
		t.Fatalf("got %+v, %v", piece, err)
	}
	for _, damage := range []func([]byte) []byte{
		func(b []byte) []byte { b[piece.Position+7] ^= 1; return b },
		func(b []byte) []byte { return b[:len(b)-1] },
	} {
		store.Corrupt(at.PackKey(piece.Pack), damage)
		if _, err := at.ReadPiece(t.Context(), bucket.Plain(store), x, piece); !errors.Is(err, tail.ErrCorrupt) {
			t.Errorf("got %v", err)
		}
	}
}

func TestReadIndexWhileItIsReplaced(t *testing.T) {
	store, at := sim.New(sim.Options{}), tail.Location{Dir: "p/v"}
	sizes := []int{3, 20, 1}
	replace := func(ctx context.Context, op, _ string) error {
		if op != "get" || len(sizes) == 0 {
			return nil
		}
		x := randomIndex(1, sizes[0])
		sizes = sizes[1:]
		return at.WriteIndex(ctx, bucket.Plain(store), x)
	}
	store.SetHook(replace)
	if x, err := at.ReadIndex(t.Context(), bucket.Plain(store), 50); err != nil || len(x.Partitions) != 1 {
		t.Errorf("got %+v, %v", x, err)
	}
}
