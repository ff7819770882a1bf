package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/deletion"
)

// unlinkedUploads returns a world with n uploads that are pending deletion.
func unlinkedUploads(t *testing.T, n int) *world {
	w := newWorld(t, n+1)
	w.gracePeriod = time.Hour
	w.reopen()
	for _, start := range w.starts[:n] {
		w.do(w.upload("t-0", start))
		w.do(w.delete(w.dir("t-0"), name(start)))
	}
	return w
}

// A key that the store refuses to delete does not block the deletion of other keys.
func TestRefusedDeletion(t *testing.T) { bubble(t, testRefusedDeletion) }

func testRefusedDeletion(t *testing.T) {
	w := unlinkedUploads(t, 4)
	locked := w.logObjects()[1]
	w.store.SetHook(func(_ context.Context, op, key string) error {
		if op == "delete" && key == locked {
			return fmt.Errorf("%w: it is locked", objstore.ErrAuth)
		}
		return nil
	})
	w.collectAll()
	if got := w.logObjects(); !slices.Equal(got, []string{locked}) {
		t.Errorf("left are %v", got)
	}
	left := w.v.Deletions.Pending()
	if len(left) != 1 || len(w.listBacking(".tierfs/tombstones")) != 1 {
		t.Fatalf("tombstones %v", left)
	}
	if key, err := w.v.registry.Key(left[0].Record, bucket.LogSuffix); err != nil || key != locked {
		t.Errorf("the tombstone of %s is left, %v", key, err)
	}
	if in := time.Until(left[0].Due); in < deletion.RefusedBackoff-time.Minute || in > deletion.RefusedBackoff {
		t.Errorf("it is tried again in %v", in)
	}
	w.store.SetHook(nil)
	w.collectAll()
	if len(w.logObjects()) != 0 || len(w.v.Deletions.Pending()) != 0 {
		t.Error("it is never deleted")
	}
}

// A store that refuses every deletion does not get one request per upload, and an unreachable store
// gets no such request at all.
func TestRefusingStore(t *testing.T) {
	const uploads = deletion.MaxRefused + 4
	for failure, requests := range map[error]int{
		objstore.ErrAuth: 1 + deletion.MaxRefused, objstore.ErrConfig: 1, objstore.ErrTransient: 1,
	} {
		runInBubble(t, strings.ReplaceAll(failure.Error(), " ", "_"), func(t *testing.T) {
			w := unlinkedUploads(t, uploads)
			w.store.SetHook(func(_ context.Context, op, _ string) error {
				if op == "delete" {
					return failure
				}
				return nil
			})
			before := w.store.Count("delete")
			if err := w.collectDue(); !errors.Is(err, failure) {
				t.Errorf("got %v", err)
			}
			if n := w.store.Count("delete") - before; n != requests {
				t.Errorf("%d requests, want %d", n, requests)
			}
			if n := len(w.v.Deletions.Pending()); n != uploads {
				t.Errorf("%d tombstones", n)
			}
		})
	}
}
