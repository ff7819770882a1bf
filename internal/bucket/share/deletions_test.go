package share

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// An upload stays while another volume has a reference on it, and is deleted with the last one.
func TestFinish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{})
		stem := folder.Upload(1)
		for _, key := range []string{stem.Log(), stem.Ref(1), stem.Ref(2)} {
			put(s, key)
		}
		for want, r := range []Release{{Upload: stem, RefID: 1}, {Upload: stem, RefID: 2}} {
			gone := &Deletions{Group: &Group{Store: bucket.Plain(s)}}
			gone.Add(r)
			gone.Add(r)
			began := time.Now()
			deleted, err := gone.Finish(t.Context(), func(int, time.Time) {})
			if err != nil || deleted != want || time.Since(began) != time.Duration(want)*2*DefaultWait {
				t.Errorf("reference %v: %d deleted in %v, %v", r.RefID, deleted, time.Since(began), err)
			}
		}
		if keys := s.Keys(); len(keys) > 0 {
			t.Errorf("left: %v", keys)
		}
	})
}

// A failing release does not cancel the request of another release, because the store could execute
// that request later, after an Undo.
func TestFailureCancelsNoRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{})
		gone := &Deletions{Group: &Group{Store: bucket.Plain(s)}}
		gone.Add(Release{Upload: folder.Upload(1), RefID: 7})
		gone.Add(Release{Upload: folder.Upload(2), RefID: 7})
		s.SetHook(func(ctx context.Context, _, key string) error {
			time.Sleep(time.Second)
			if key == folder.Upload(1).Ref(7) {
				return objstore.ErrAuth
			}
			time.Sleep(time.Second)
			if ctx.Err() != nil {
				t.Errorf("a request for %s was cancelled", key)
			}
			return nil
		})
		if _, _, err := gone.Advance(t.Context()); !errors.Is(err, objstore.ErrAuth) || gone.Pending() != 1 {
			t.Errorf("%v, and %d are left", err, gone.Pending())
		}
	})
}
