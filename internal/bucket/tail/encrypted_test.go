package tail_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"

	"filippo.io/age"
	"github.com/google/go-cmp/cmp"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/bucket/tail/tailtest"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// decryptOnly has keys, of which none is active.
type decryptOnly struct{ codec.StaticKeys }

func (decryptOnly) Active(context.Context) (*codec.Key, error) { return nil, nil }

// encryptedTail is an index with one piece, which spans several of age's chunks.
type encryptedTail struct {
	tail.Location
	bucket *sim.Store
	store  *bucket.Bucket
	key    *codec.Key
	index  *tail.Index
	piece  tail.Piece
	log    []byte
}

func newEncryptedTail(t *testing.T) *encryptedTail {
	key, err := codec.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	e := &encryptedTail{bucket: sim.New(sim.Options{}), key: key}
	e.store = bucket.New(e.bucket, codec.StaticKeys{key})
	e.log, _, _ = segmenttest.Kafka(10, 30, 2, 3000)
	e.Location, e.index = tailtest.Write(t, e.store, "p/v", tail.Index{}, tailtest.Partition{Data: [][]byte{e.log}})
	e.piece = e.index.Partitions[0].Pieces[0]
	return e
}

// wantPiece reads the index and the piece, and checks the number of GETs for the piece.
func (e *encryptedTail) wantPiece(t *testing.T, store *bucket.Bucket, gets int) *tail.Index {
	t.Helper()
	x, err := e.ReadIndex(t.Context(), store, 0)
	if err != nil {
		t.Fatal(err)
	}
	before := e.bucket.Count("get")
	got, err := e.ReadPiece(t.Context(), store, x, e.piece)
	if n := e.bucket.Count("get") - before; err != nil || !bytes.Equal(got, e.log) || n != gets {
		t.Fatalf("got %d bytes with %d GETs, %v; want %d bytes with %d", len(got), n, err, len(e.log), gets)
	}
	return x
}

func TestEncryptedPieceCostsOneGet(t *testing.T) {
	e := newEncryptedTail(t)
	if diff := cmp.Diff(e.index.Encrypted, e.wantPiece(t, e.store, 1).Encrypted); diff != "" {
		t.Error(diff)
	}
	for key, want := range map[string][]byte{e.PackKey(e.piece.Pack): e.log, e.IndexKey(): encode(t, e.index)} {
		stored, _ := e.bucket.Bytes(key)
		r, err := age.Decrypt(bytes.NewReader(stored), e.key.Identity)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(r); err != nil || !bytes.Contains(got, want) {
			t.Errorf("age does not decrypt %s: %v", key, err)
		}
	}
}

func TestPlainIndexHasNoKeys(t *testing.T) {
	e := newEncryptedTail(t)
	store := bucket.New(e.bucket, decryptOnly{codec.StaticKeys{e.key}})
	if err := e.WriteIndex(t.Context(), store, e.index); err != nil {
		t.Fatal(err)
	}
	e.wantPiece(t, store, 2)
	x, err := e.ReadIndex(t.Context(), bucket.Plain(e.bucket), 0)
	if err != nil || x.Pack(e.piece.Pack).Key != nil || e.index.Pack(e.piece.Pack).Key == nil {
		t.Fatalf("the plain index has a key, or the writer has lost it: %v", err)
	}
	if _, err := e.ReadPiece(t.Context(), bucket.Plain(e.bucket), x, e.piece); !errors.Is(err, codec.ErrKey) ||
		errors.Is(err, tail.ErrCorrupt) {
		t.Errorf("without a key: %v", err)
	}
}

func TestDamageIsNotAMissingKey(t *testing.T) {
	e := newEncryptedTail(t)
	if _, err := e.ReadIndex(t.Context(), bucket.Plain(e.bucket), 0); !errors.Is(err, codec.ErrKey) ||
		errors.Is(err, tail.ErrCorrupt) {
		t.Errorf("without a key: %v", err)
	}
	for _, key := range e.bucket.Keys() {
		e.bucket.Corrupt(key, func(b []byte) []byte { b[len(b)-20] ^= 1; return b })
	}
	_, indexErr := e.ReadIndex(t.Context(), e.store, 0)
	_, pieceErr := e.ReadPiece(t.Context(), e.store, e.index, e.piece)
	for _, err := range []error{indexErr, pieceErr} {
		if !errors.Is(err, tail.ErrCorrupt) || errors.Is(err, codec.ErrKey) {
			t.Errorf("got %v", err)
		}
	}
}
