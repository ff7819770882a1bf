package share

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/marker"
)

// Listings that are stale by as much as a deletion's wait do no harm. A volume that adopts while
// another volume deletes keeps its object, whenever the adoption begins.
func TestStaleListings(t *testing.T) {
	for begin := time.Duration(0); begin < 50*time.Minute; begin += 100 * time.Second {
		synctest.Test(t, func(t *testing.T) {
			s := sim.New(sim.Options{NoConditional: true})
			stale := sim.WithFaults(s, sim.Faults{Stale: DefaultWait})
			a, b := newVolume(bucket.Plain(stale), "a"), newVolume(bucket.Plain(stale), "b")
			if err := a.store(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Hour)
			released := make(chan error)
			go func() { released <- a.release(t.Context()) }()
			time.Sleep(begin)
			if err := b.storeWithRetries(t.Context()); err != nil {
				t.Fatalf("%v later: %v", begin, err)
			}
			if err := <-released; err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Hour)
			if _, listed := s.Bytes(folder.Upload(b.upload).Log()); !listed {
				t.Fatalf("the adoption that began %v after the deletion has no object", begin)
			}
		})
	}
}

// storeWithRetries retries store until it succeeds.
func (v *volume) storeWithRetries(ctx context.Context) error {
	for {
		err := v.store(ctx)
		if !errors.Is(err, ErrNotAdoptable) {
			return err
		}
	}
}

// A claim expires by the store's clock, regardless of the volumes' clocks.
func TestClockOfStore(t *testing.T) {
	for _, skew := range []time.Duration{-3 * time.Hour, 3 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			s := sim.WithFaults(sim.New(sim.Options{}), sim.Faults{Skew: skew})
			if _, err := newVolume(bucket.Plain(s), "a").FindOrClaim(t.Context(), folder); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			_, err := newVolume(bucket.Plain(s), "b").FindOrClaim(t.Context(), folder)
			var claimed *ClaimedError
			if !errors.As(err, &claimed) || time.Until(claimed.Until) != DefaultClaimTTL-time.Minute {
				t.Errorf("skew %v: %v", skew, err)
			}
		})
	}
}

// Without conditional writes there are no claims. Volumes that begin at the same time each store a
// copy, all succeed, and nothing is left in the end.
func TestNoConditionalWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{NoConditional: true})
		all := []*volume{newVolume(bucket.Plain(s), "a"), newVolume(bucket.Plain(s), "b"), newVolume(bucket.Plain(s), "c")}
		for _, v := range all {
			if id, err := v.FindOrClaim(t.Context(), folder); id != 0 || err != nil {
				t.Fatal(id, err)
			}
		}
		for _, v := range all {
			v.upload, v.refID = marker.NewUploadID(), marker.NewRefID()
			if err := v.uploadAs(t.Context(), folder.Upload(v.upload), v.refID, true); err != nil {
				t.Fatal(err)
			}
		}
		if n := count(s, ".log"); n != 3 {
			t.Errorf("%d objects", n)
		}
		for _, v := range all {
			if err := v.release(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if keys := s.Keys(); len(keys) > 0 {
			t.Errorf("left: %v", keys)
		}
	})
}

// A deletion continues after any of its calls has failed, with or without taking effect. It never
// deletes an object that another volume needs, and leaves nothing else behind.
func TestFailures(t *testing.T) {
	for _, needed := range []bool{false, true} {
		for _, effect := range []bool{false, true} {
			failed := true
			for n := 1; failed; n++ {
				failed = false
				synctest.Test(t, func(t *testing.T) { failed = failOnce(t, n, effect, needed) })
			}
		}
	}
}

// failOnce lets one of two volumes release the object while the store's n-th write or listing
// fails. It returns false if there were fewer than n such calls.
func failOnce(t *testing.T, n int, effect, needed bool) (failed bool) {
	s := sim.New(sim.Options{})
	a, b := newVolume(bucket.Plain(s), "a"), newVolume(bucket.Plain(s), "b")
	if err := errors.Join(a.store(t.Context()), b.store(t.Context())); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Hour)
	if !needed {
		if err := b.release(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	calls := 0
	fail := func(_ context.Context, op, _ string) error {
		calls++
		if calls == n {
			failed = true
			return objstore.ErrTransient
		}
		return nil
	}
	if effect {
		s.SetAfter(fail)
	} else {
		s.SetHook(fail)
	}
	r := Release{Upload: folder.Upload(a.upload), RefID: a.refID}
	for again := time.Now(); !again.IsZero(); {
		time.Sleep(time.Until(again))
		var err error
		if again, err = a.Release(t.Context(), &r); err != nil {
			again = time.Now().Add(time.Minute)
		}
	}
	keys := strings.Join(s.Keys(), " ")
	if needed != strings.Contains(keys, ".log") || r.Deleted == needed || strings.Contains(keys, bucket.NoticeSuffix) || (!needed && keys != "") {
		t.Errorf("call %d failed (effect %v, needed %v): left %s", n, effect, needed, keys)
	}
	return failed
}

// If a bucket refuses deletions, the object stays without a deletion notice, and other volumes
// continue to adopt it.
func TestRefusedDeletions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{})
		a, b := newVolume(bucket.Plain(s), "a"), newVolume(bucket.Plain(s), "b")
		if err := a.store(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.SetHook(func(_ context.Context, op, _ string) error {
			if op == "delete" {
				return objstore.ErrAuth
			}
			return nil
		})
		if err := a.release(t.Context()); !errors.Is(err, objstore.ErrAuth) {
			t.Fatal(err)
		}
		if err := b.store(t.Context()); err != nil || count(s, ".log") != 1 || count(s, bucket.NoticeSuffix) != 0 {
			t.Errorf("%v; %v", err, s.Keys())
		}
	})
}

// An object with the right key is adopted only if it is the same segment, complete and readable.
func TestNotAdoptable(t *testing.T) {
	for name, spoil := range map[string]func(s *sim.Store, key string){
		"other bytes":   func(s *sim.Store, key string) { s.Corrupt(key, func(b []byte) []byte { return b[1:] }) },
		"archived":      func(s *sim.Store, key string) { s.Archive(key, true) },
		"gone":          func(s *sim.Store, key string) { _ = s.Delete(context.Background(), key) },
		"being deleted": func(s *sim.Store, key string) { put(s, strings.TrimSuffix(key, ".log")+".00000000000000dd.doomed") },
	} {
		t.Run(name, func(t *testing.T) {
			s := sim.New(sim.Options{})
			a, b := newVolume(bucket.Plain(s), "a"), newVolume(bucket.Plain(s), "b")
			if err := a.store(t.Context()); err != nil {
				t.Fatal(err)
			}
			id, err := b.FindOrClaim(t.Context(), folder)
			if id != a.upload || err != nil {
				t.Fatal(id, err)
			}
			spoil(s, folder.Upload(id).Log())
			if _, err := b.Adopt(t.Context(), folder.Upload(id), 1, mismatch); !errors.Is(err, ErrNotAdoptable) {
				t.Errorf("%v", err)
			}
			if id, _ := b.FindOrClaim(t.Context(), folder, id); id != 0 {
				t.Error("it is found again")
			}
		})
	}
}

func put(s *sim.Store, key string) {
	_, _ = s.Put(context.Background(), key, objstore.BytesBody(nil), objstore.PutOptions{})
}
