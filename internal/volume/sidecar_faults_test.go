package volume

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

var sidecarFaults = map[string]func(x *indexed, key string){
	"missing":  func(x *indexed, key string) { x.do(x.store.Delete(x.t.Context(), key)) },
	"archived": func(x *indexed, key string) { x.store.Archive(key, true) },
	"damaged": func(x *indexed, key string) {
		x.store.Corrupt(key, func(b []byte) []byte { copy(b, shifted(x.index)); return b })
	},
}

// Without a usable sidecar object the local index stays in use, also after a read has failed: it
// keeps damaged bytes from being served, and serves good ones.
func TestLocalIndexOutlivesSidecar(t *testing.T) {
	for fault, apply := range sidecarFaults {
		runInBubble(t, fault, func(t *testing.T) {
			x := newIndexed(t)
			stem, err := x.v.registry.Key(x.segment("t-1", 0).Record, "")
			x.do(err)
			apply(x, stem+bucket.SidecarSuffix)
			x.store.Corrupt(stem+bucket.LogSuffix, flipBit)
			for range 2 {
				if _, err := x.read(); !errors.Is(err, objstore.ErrBadObject) {
					t.Errorf("a damaged segment: %v", err)
				}
				x.repairCopies(0)
				x.file.ensureUse().read.Cold.Forget()
			}
			x.store.Corrupt(stem+bucket.LogSuffix, flipBit)
			_, err = x.read()
			x.do(err)
		})
	}
}

// If both indexes are unusable, the segment is read without one once its digest is verified.
func TestNoUsableIndex(t *testing.T) {
	for fault, apply := range sidecarFaults {
		runInBubble(t, fault, func(t *testing.T) {
			x := newIndexed(t)
			key, err := x.v.registry.Key(x.segment("t-1", 0).Record, bucket.SidecarSuffix)
			x.do(err)
			apply(x, key)
			x.writeLocalIndex(shifted(x.index))
			if _, err := x.read(); !errors.Is(err, objstore.ErrBadObject) {
				t.Fatal(err)
			}
			x.repairCopies(0)
			_, err = x.read()
			x.do(err)
		})
	}
}

// Block checksums are rebuilt from the segment. A damaged segment is not downloaded for each read.
func TestBlockChecksumsAreRebuilt(t *testing.T) { bubble(t, testBlockChecksumsAreRebuilt) }

func testBlockChecksumsAreRebuilt(t *testing.T) {
	w := unverifiedWorld(t, damages["several blocks"])
	w.remote(0)
	w.do(w.store.Delete(t.Context(), w.stem().Sidecar()))
	w.do(w.readsFirst())
	w.store.Corrupt(w.stem().Log(), flipBit)
	w.v.reader.Uncache(w.segment("t-0", 0).Record)
	downloads := 0
	w.store.SetHook(func(_ context.Context, op, key string) error {
		if op == "get" && strings.HasSuffix(key, bucket.LogSuffix) {
			downloads++
		}
		return nil
	})
	if first, second := w.readsFirst(), w.readsFirst(); first == nil || second == nil || downloads != 1 {
		t.Errorf("%d downloads: %v, %v", downloads, first, second)
	}
}
