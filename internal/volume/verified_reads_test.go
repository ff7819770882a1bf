package volume

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

// readAt reads n bytes of a remote segment of t-0 as fs does, and checks them if the read succeeds.
func (w *world) readAt(start uint64, off, n int64) error {
	w.t.Helper()
	src := w.segment("t-0", start).File.ReadLocation()
	defer src.Release()
	got := make([]byte, n)
	read, err := src.ReadAt(w.t.Context(), got, off)
	if int64(read) < n {
		return err
	}
	if !bytes.Equal(got, w.logs[start][off:off+n]) {
		w.t.Errorf("the %d bytes at %d of segment %d are wrong", n, off, start)
	}
	return nil
}

// A damaged batch is never served, whatever has happened to the segment's indexes.
func TestDamageIsNotServedWithoutIndex(t *testing.T) {
	for what, sidecarErr := range map[string]error{
		"the uploaded index is missing":     objstore.ErrNotFound,
		"the uploaded index is unavailable": objstore.ErrTransient,
		"no index was uploaded":             nil,
	} {
		runInBubble(t, what, func(t *testing.T) {
			w := newWorld(t, 3)
			index := filepath.Join(w.path, "t-0", segment.FormatBaseOffset(0)+".index")
			if sidecarErr == nil {
				w.do(os.Remove(index))
			}
			w.remote(0)
			w.do(os.RemoveAll(index))
			cached(w, t.TempDir(), nil)
			w.store.SetHook(func(_ context.Context, _, key string) error {
				if strings.HasSuffix(key, bucket.SidecarSuffix) {
					return sidecarErr
				}
				return nil
			})
			damaged := int64(len(w.logs[0])) - 10
			w.store.Corrupt(w.logObjects()[0], func(b []byte) []byte {
				b[damaged] ^= 1
				return b
			})
			if err := w.readAt(0, damaged, 1); err == nil {
				t.Error("the read of the damaged batch succeeded")
			}
			if errors.Is(sidecarErr, objstore.ErrTransient) {
				return
			}
			w.do(w.readAt(0, 0, 100))
		})
	}
}
