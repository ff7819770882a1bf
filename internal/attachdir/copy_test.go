package attachdir

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/sim"
)

// An object of several chunks is downloaded once. Its end is withheld if the digest is wrong, even
// from a client that skips ahead.
func TestObjectReader(t *testing.T) {
	content, store := make([]byte, 2*copyChunk+100), sim.New(sim.Options{})
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	must(t, store.Put(t.Context(), "key", objstore.BytesBody(content), objstore.PutOptions{}))
	size, digest := int64(len(content)), xxh3.Hash128(content).Bytes()
	open := func() *objectReader {
		return &objectReader{ctx: t.Context(), store: store, key: "key", size: size, hash: xxh3.New(), digest: &digest}
	}
	r := open()
	for pass := 1; pass <= 2; pass++ { // the second is the retry of a PUT
		if got, err := io.ReadAll(io.NewSectionReader(r, 0, size)); err != nil || !bytes.Equal(got, content) || store.Count("get") != 3*pass {
			t.Errorf("pass %d: %d bytes with %d GETs: %v", pass, len(got), store.Count("get"), err)
		}
	}
	digest[0] ^= 1
	if n, err := open().ReadAt(make([]byte, 1), size-1); n > 0 || !errors.Is(err, errDamaged) {
		t.Errorf("%d bytes, %v", n, err)
	}
}
