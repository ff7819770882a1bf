package attachdir

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// An object of several chunks is downloaded once. Its end is withheld if the digest is wrong, even
// from a client that skips ahead.
func TestObjectReader(t *testing.T) {
	content, store := make([]byte, 2*copyChunk+100), sim.New(sim.Options{})
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	must(t, storetest.ErrOf(store.Put(t.Context(), "key", objstore.BytesBody(content), objstore.PutOptions{})))
	size, digest := int64(len(content)), xxh3.Hash128(content).Bytes()
	open := func() *objectReader {
		return &objectReader{ctx: t.Context(), store: bucket.Plain(store), key: "key", size: size, hash: xxh3.New(), digest: &digest}
	}
	r := open()
	for pass := 1; pass <= 2; pass++ { // the second is the retry of a PUT
		if got, err := io.ReadAll(io.NewSectionReader(r, 0, size)); err != nil || !bytes.Equal(got, content) || store.Count("get") != pass {
			t.Errorf("pass %d: %d bytes with %d GETs: %v", pass, len(got), store.Count("get"), err)
		}
	}
	digest[0] ^= 1
	if n, err := open().ReadAt(make([]byte, 1), size-1); n > 0 || !errors.Is(err, errDamaged) {
		t.Errorf("%d bytes, %v", n, err)
	}
}

// A copy completes although the store admits one request at a time. Its GET does not wait for its own
// PUT, and the retry of that PUT does not wait forever for the unfinished GET.
func TestCopyWithinAThrottledStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bare := sim.New(sim.Options{})
		body := objstore.BytesBody(make([]byte, 3*copyChunk))
		must(t, storetest.ErrOf(bare.Put(t.Context(), "key", body, objstore.PutOptions{})))
		store := objstore.WithLimiter(bare, &objstore.Limiter{}, objstore.Ordinary)
		throttle := func() {
			bare.SetHook(func(context.Context, string, string) error { return objstore.ErrThrottled })
			_, _ = store.Head(t.Context(), "key")
			bare.SetHook(nil)
		}
		throttle()
		r := &objectReader{ctx: t.Context(), store: bucket.Plain(store), key: "key", size: body.Size, hash: xxh3.New()}
		defer r.close()
		_, err := r.ReadAt(make([]byte, 1), 0) // by a PUT that has then failed
		must(t, err)
		body.R = r
		must(t, storetest.ErrOf(store.Put(t.Context(), "copy", body, objstore.PutOptions{})))
	})
}

// The store closes a download that has been idle, and the copy continues with a new one.
func TestSlowCopyOutlastsItsGET(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 4 * copyChunk
		bare := sim.New(sim.Options{})
		must(t, storetest.ErrOf(bare.Put(t.Context(), "key", objstore.BytesBody(make([]byte, size)), objstore.PutOptions{})))
		var lastRequest time.Time
		bare.SetHook(func(_ context.Context, op, _ string) error {
			if op == "read" && time.Since(lastRequest) > idleTimeout/4 {
				return objstore.ErrShort
			}
			lastRequest = time.Now()
			return nil
		})
		r := &objectReader{ctx: t.Context(), store: bucket.Plain(objstore.WithDeadline(bare, objstore.DeadlineOptions{})), key: "key", size: size, hash: xxh3.New()}
		defer r.close()
		for off := int64(0); off < size; off += copyChunk {
			_, err := r.ReadAt(make([]byte, 1), off)
			must(t, err)
			time.Sleep(idleTimeout / 2)
		}
		if n := bare.Count("get"); n != size/copyChunk {
			t.Errorf("%d GETs", n)
		}
	})
}
