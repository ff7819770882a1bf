package share

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/objstore/sim"
)

// requests are those of one upload or adoption.
type requests struct{ put, list, head int }

func requestsOf(s *sim.Store, do func()) requests {
	now := func() requests { return requests{s.Count("put"), s.Count("list"), s.Count("head")} }
	before := now()
	do()
	after := now()
	return requests{after.put - before.put, after.list - before.list, after.head - before.head}
}

// Who uploads pays for 4 PUT and 2 LIST, and who adopts for 1 PUT, 2 LIST and 1 HEAD. A release that others outlive takes one LIST, the last one 2 LIST and 1 PUT.
func TestRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{})
		a, b := newVolume(s, "a"), newVolume(s, "b")
		for _, c := range []struct {
			name string
			do   func(context.Context) error
			want requests
		}{
			{"upload", a.store, requests{put: 4, list: 2}},
			{"adoption", b.store, requests{put: 1, list: 2, head: 1}},
			{"release", a.release, requests{list: 1}},
			{"last release", b.release, requests{put: 1, list: 2}},
		} {
			got := requestsOf(s, func() {
				if err := c.do(t.Context()); err != nil {
					t.Fatal(err)
				}
			})
			if got != c.want {
				t.Errorf("%s takes %+v, not %+v", c.name, got, c.want)
			}
		}
	})
}

// A volume that is alone pays for one PUT more than an upload that nobody can share, and for 1 PUT and 1 LIST when it deletes that. As soon as it knows of another one, it looks first.
func TestRequestsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{})
		a, b := newVolume(s, "a"), newVolume(s, "b")
		want := func(what string, want requests, do func(context.Context) error) {
			t.Helper()
			got := requestsOf(s, func() {
				if err := do(t.Context()); err != nil {
					t.Fatal(err)
				}
			})
			if got != want {
				t.Errorf("%s takes %+v, not %+v", what, got, want)
			}
		}
		announce := func(v *volume) {
			if err := v.Announce(t.Context(), groupDir); err != nil {
				t.Fatal(err)
			}
		}
		announce(a)
		want("an upload just after the start", requests{put: 4, list: 2}, a.store)
		time.Sleep(aloneAfter)
		want("the last release", requests{put: 1, list: 1}, a.release)
		want("an upload", requests{put: 3}, a.store)
		announce(b)
		want("an adoption", requests{put: 1, list: 2, head: 1}, b.store)
		want("a release that another volume outlives", requests{put: 1, list: 1}, a.release)
		announce(a)
		want("an adoption by who was alone", requests{put: 1, list: 2, head: 1}, a.store)
		if n := count(s, ".log"); n != 1 {
			t.Errorf("%d objects", n)
		}
	})
}

// Three volumes that finish a segment every half minute, at the same moment, store each one once. Those that take turns have no request more than an upload and two adoptions.
func TestSteadyLoad(t *testing.T) {
	const segments = 50
	for name, c := range map[string]struct {
		turns bool
		lists int // at most, for each segment
	}{"at once": {false, 14}, "in turn": {true, 6}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := sim.New(sim.Options{})
				slow := sim.Behind(s, sim.Weather{Latency: 50 * time.Millisecond, BytesPerSecond: 1}) // the segment takes 9 s
				var all sync.WaitGroup
				var volumes []*volume
				for _, name := range []string{"a", "b", "c"} {
					volumes = append(volumes, newVolume(slow, name))
				}
				for range 2 * len(volumes) {
					if v := volumes[0]; c.turns {
						if err := v.Announce(t.Context(), groupDir); err != nil {
							t.Fatal(err)
						}
						volumes = append(volumes[1:], v)
					}
				}
				known := s.Count("list")
				for _, v := range volumes {
					for i := range segments {
						all.Go(func() {
							time.Sleep(time.Duration(i) * 30 * time.Second)
							w := &volume{Group: v.Group, folder: FolderOf(GroupDir("p", "cluster")+"/t-0", uint64(i), digest)}
							time.Sleep(new(Roster).StaggerDelay(v.Group, "t-0", string(w.folder)))
							if err := w.storeInTime(t.Context()); err != nil {
								t.Error(err)
							}
						})
					}
				}
				all.Wait()
				uploads := count(s, ".log")
				t.Logf("%d uploads of %d segments; %d PUT, %d LIST, %d HEAD", uploads, segments, s.Count("put"), s.Count("list"), s.Count("head"))
				if 10*uploads > 11*segments {
					t.Errorf("%d uploads of %d segments", uploads, segments)
				}
				if lists := s.Count("list") - known; lists > c.lists*segments {
					t.Errorf("%d listings for %d segments", lists, segments)
				}
			})
		})
	}
}

// storeInTime is store, again while another volume is uploading: after a pause that grows.
func (v *volume) storeInTime(ctx context.Context) error {
	for pause := 15 * time.Second; ; pause *= 2 {
		err := v.store(ctx)
		var claimed *ClaimedError
		if !errors.As(err, &claimed) {
			return err
		}
		time.Sleep(min(pause, time.Until(claimed.Until)))
	}
}

// A volume that must make room waits for one claim's time at most when the one that has the claim dies.
func TestDeadClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{})
		if _, err := newVolume(s, "dead").FindOrClaim(t.Context(), folder, fits); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if err := newVolume(s, "pressed").storeInTime(t.Context()); err != nil || time.Since(began) > DefaultClaimTTL {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}
