package volume

import (
	"errors"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/metrics/status"
)

// useKeys mounts the volume again with these keys.
func (w *world) useKeys(keys codec.Keys) {
	w.tune = func(o *Options) { o.Store = bucket.New(w.store, keys) }
	w.reopen()
}

func (w *world) newKeys() codec.StaticKeys {
	key, err := codec.NewKey()
	w.do(err)
	return codec.StaticKeys{key}
}

// The inode of an interrupted eviction may be the last readable copy. Nothing discards it while the
// key to verify it is missing.
func TestMissingKeyKeepsInterruptedSegment(t *testing.T) {
	bubble(t, testMissingKeyKeepsInterruptedSegment)
}

func testMissingKeyKeepsInterruptedSegment(t *testing.T) {
	w := newWorld(t, 3)
	keys := w.newKeys()
	w.useKeys(keys)
	claimed(w)
	w.do(w.upload("t-0", 0))
	w.crashIn("evict:rename:done", func() { _ = w.evict("t-0", 0) })
	w.useKeys(codec.StaticKeys{})
	claimed(w)
	w.wantState("t-0", 0, Rehydrating)
	w.wantRefused(w.evict("t-0", 0), status.ReasonKey)
	if err := w.v.Transfers.Rehydrate(t.Context(), w.segment("t-0", 0).File); !errors.Is(err, codec.ErrKey) {
		t.Errorf("a rehydration without the key: %v", err)
	}
	w.do(w.store.Delete(t.Context(), w.logObjects()...))
	w.wantRefused(w.evict("t-0", 0), status.ReasonKey)
	w.useKeys(keys)
	w.wantState("t-0", 0, Uploaded)
	w.wantContent(w.dir("t-0"), name(0), w.logs[0])
}

// A segment that was verified before encryption was turned on is not uploaded in the clear.
func TestEncryptionOvertakesVerification(t *testing.T) {
	bubble(t, testEncryptionOvertakesVerification)
}

func testEncryptionOvertakesVerification(t *testing.T) {
	w, keys := newWorld(t, 3), new(codec.StaticKeys)
	w.useKeys(keys)
	verified, err := w.v.Transfers.Verify(t.Context(), w.partition("t-0"), w.segment("t-0", 0))
	w.do(err)
	defer verified.Close()
	*keys = w.newKeys()
	w.wantRefused(verified.Encode(t.Context()), status.ReasonChanged)
}

// A write to a segment whose object cannot be decoded fails, and does not wait as for an outage.
func TestWriteToUndecodableSegment(t *testing.T) { bubble(t, testWriteToUndecodableSegment) }

func testWriteToUndecodableSegment(t *testing.T) {
	w := newWorld(t, 3)
	w.useKeys(w.newKeys())
	w.remote(0)
	w.store.Corrupt(w.logObjects()[0], func(b []byte) []byte { b[len(b)-1]++; return b })
	if err := w.v.Transfers.rehydrateForWrite(t.Context(), w.segment("t-0", 0).File); !errors.Is(err, remote.ErrCorrupt) {
		t.Errorf("the write: %v", err)
	}
}
