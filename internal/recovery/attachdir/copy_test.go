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

// A segment whose sidecar object is unusable is attached with rebuilt indexes, and the damage is not
// copied.
func TestDamagedSidecarIsNotCopied(t *testing.T) {
	for name, damage := range map[string]func(*sim.Store, string){
		"flipped":  func(s *sim.Store, key string) { s.Corrupt(key, func(b []byte) []byte { b[len(b)-1] ^= 1; return b }) },
		"archived": func(s *sim.Store, key string) { s.Archive(key, true) },
	} {
		t.Run(name, func(t *testing.T) {
			src := &broker{}
			plan, _, want := newEncodedSource(t, src)
			sidecars := keys(src.store, ".side")
			damage(src.store, sidecars[0])
			b := &broker{store: sim.New(sim.Options{}), from: src.store, name: "a", cluster: "fresh", node: 1}
			b.format(t).start().prepare(plan)
			b.verify(plan, want)
			if copied := keys(b.store, ".side"); len(copied) != len(sidecars)-1 {
				t.Errorf("of %d sidecar objects, these were copied: %q", len(sidecars), copied)
			}
		})
	}
}
