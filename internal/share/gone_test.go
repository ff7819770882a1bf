package share

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/sim"
)

// What a volume that is gone has held is released: the object stays while another volume needs it, and goes with the last one.
func TestFindReleases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{})
		for _, name := range []string{"a", "b"} {
			if err := newVolume(s, name).store(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Hour)
		for left, name := range []string{"c", "b", "a"} {
			found, err := FindReleases(t.Context(), s, "p/"+Dir, name, func(int64) {})
			if err != nil || len(found) != min(left, 1) {
				t.Fatalf("%s has %v, %v", name, found, err)
			}
			gone := &Deletions{Group: &Group{Store: s}}
			for _, r := range found {
				gone.Add(r)
				gone.Add(r)
			}
			began := time.Now()
			deleted, err := gone.Finish(t.Context(), func(int, time.Time) {})
			if err != nil || deleted != left/2 || time.Since(began) != time.Duration(left/2)*2*DefaultWait {
				t.Errorf("%s: %d deleted in %v, %v", name, deleted, time.Since(began), err)
			}
		}
		if keys := s.Keys(); len(keys) > 0 {
			t.Errorf("left: %v", keys)
		}
	})
}

// An upload that nobody holds is found, too: somebody may have stopped in the middle of this.
func TestFindOrphans(t *testing.T) {
	s := sim.New(sim.Options{})
	put(s, folder.Upload(1).Log())
	put(s, folder.Upload(2).Log())
	put(s, folder.Upload(2).Ref(7))
	put(s, string(folder)+"/claim.1")
	found, err := FindReleases(t.Context(), s, "p/"+Dir, "a", func(int64) {})
	if err != nil || len(found) != 1 || found[0].Upload != folder.Upload(1) || found[0].Hold != 0 {
		t.Errorf("%+v, %v", found, err)
	}
}

// A release that fails cancels no request of another one: the store could carry that out later, after an Undo.
func TestFailureCancelsNoRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{})
		gone := &Deletions{Group: &Group{Store: s}}
		gone.Add(Release{Upload: folder.Upload(1), Hold: 7})
		gone.Add(Release{Upload: folder.Upload(2), Hold: 7})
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
		if _, _, err := gone.Go(t.Context()); !errors.Is(err, objstore.ErrAuth) || gone.Left() != 1 {
			t.Errorf("%v, and %d are left", err, gone.Left())
		}
	})
}
