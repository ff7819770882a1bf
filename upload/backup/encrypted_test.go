package backup_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/upload/backup"
)

func (w *world) newKeys() codec.StaticKeys {
	key, err := codec.NewKey()
	w.must(err)
	return codec.StaticKeys{key}
}

func (w *world) restartWith(n *node, keys codec.Keys) {
	w.restart(n, func(o *backup.Options) { o.Store = bucket.New(w.store, keys) })
}

// wantDecrypted checks that a node's tail is the whole log, and returns the number of plain packs.
func (w *world) wantDecrypted(n *node, keys codec.Keys) (plain int) {
	w.Helper()
	store := bucket.New(w.store, keys)
	x, err := n.Location().ReadIndex(w.Context(), store, 0)
	w.must(err)
	var got []byte
	for _, piece := range x.Partitions[0].Pieces {
		data, err := n.Location().ReadPiece(w.Context(), store, x, piece)
		w.must(err)
		got = append(got, data...)
	}
	if !bytes.Equal(got, slices.Concat(w.log...)) {
		w.Fatalf("the tail of %s is not the log", n.ID.Name)
	}
	return len(x.Packs) - len(x.Encrypted)
}

func TestTurningEncryptionOn(t *testing.T) {
	w := newWorld(t, 1)
	n, keys := w.nodes[0], w.newKeys()
	w.run(3)
	w.restartWith(n, keys)
	puts := w.store.Count("put")
	w.rounds(3)
	if b, _ := w.store.Bytes(n.Location().IndexKey()); !codec.IsEncrypted(b) || w.store.Count("put") != puts+1 {
		t.Fatalf("%d PUTs; want one, of an encrypted index", w.store.Count("put")-puts)
	}
	w.run(2)
	if plain := w.wantDecrypted(n, keys); plain != 3 {
		t.Errorf("%d plain packs, want 3", plain)
	}
	w.restartWith(n, keys)
	w.run(40)
	w.rounds(lagRounds)
	if plain := w.wantDecrypted(n, keys); plain != 0 {
		t.Errorf("%d plain packs after a merge", plain)
	}
}

func TestVolumeWithoutAKeyUploadsItsOwnTail(t *testing.T) {
	w := newWorld(t, 2)
	w.run(4)
	encrypting, others := w.uploader()
	keys := w.newKeys()
	w.restartWith(encrypting, keys)
	w.run(5)
	w.wantStored(0, len(w.log), others[0])
}

type failingKeys struct{ codec.StaticKeys }

func (failingKeys) Active(context.Context) (*codec.Key, error) { return nil, codec.ErrKey }

func TestMissingKeyChangesNothing(t *testing.T) {
	w := newWorld(t, 1)
	n, keys := w.nodes[0], w.newKeys()
	w.restartWith(n, keys)
	w.run(3)
	w.commit(10)
	for _, change := range []func(*backup.Options){
		nil,
		func(o *backup.Options) { o.Disabled = true },
		func(o *backup.Options) { o.Store = bucket.New(w.store, failingKeys{keys}) },
	} {
		w.restart(n, change)
		before := w.store.Count("put") + w.store.Count("delete")
		for range 10 {
			w.now = w.now.Add(backup.GracePeriod)
			if err := n.Round(t.Context()); !errors.Is(err, codec.ErrKey) {
				t.Fatalf("got %v", err)
			}
		}
		if w.store.Count("put")+w.store.Count("delete") != before {
			t.Fatal("the store was changed")
		}
	}
}
