package share

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// requests counts the requests of one upload or adoption.
type requests struct{ put, list, head int }

func requestsOf(s *sim.Store, do func()) requests {
	now := func() requests { return requests{s.Count("put"), s.Count("list"), s.Count("head")} }
	before := now()
	do()
	after := now()
	return requests{after.put - before.put, after.list - before.list, after.head - before.head}
}

// An upload costs 4 PUTs and 2 LISTs. An adoption costs 1 PUT, 2 LISTs and 1 HEAD. A release costs
// 1 LIST if other references remain, and otherwise 2 LISTs and 1 PUT.
func TestRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{})
		a, b := newVolume(bucket.Plain(s), "a"), newVolume(bucket.Plain(s), "b")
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

// For a volume that is alone, an upload costs one PUT more than a private upload, and a deletion
// costs 1 PUT and 1 LIST. Once the volume knows of another member, it lists the folder first.
func TestRequestsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{})
		a, b := newVolume(bucket.Plain(s), "a"), newVolume(bucket.Plain(s), "b")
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
		want("an adoption by a volume that was alone", requests{put: 1, list: 2, head: 1}, a.store)
		if n := count(s, ".log"); n != 1 {
			t.Errorf("%d objects", n)
		}
	})
}

// Three volumes that seal a segment at the same moment every 30 seconds store each segment once.
// With stagger delays, they need only the requests of one upload and two adoptions.
func TestSteadyLoad(t *testing.T) {
	const segments = 50
	for name, c := range map[string]struct {
		turns bool
		lists int // maximum for each segment
	}{"at once": {false, 14}, "in turn": {true, 6}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := sim.New(sim.Options{})
				// the segment takes 9 s
				slow := sim.WithFaults(s, sim.Faults{Latency: 50 * time.Millisecond, BytesPerSecond: 1})
				var all sync.WaitGroup
				var volumes []*volume
				for _, name := range []string{"a", "b", "c"} {
					volumes = append(volumes, newVolume(bucket.Plain(slow), name))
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
							w := &volume{Group: v.Group, folder: bucket.FolderOf(bucket.GroupDir("p", "cluster")+"/t-0", uint64(i), digest)}
							time.Sleep(new(Roster).StaggerDelay(v.Group, "t-0", string(w.folder)))
							if err := w.storeWithBackoff(t.Context()); err != nil {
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

// storeWithBackoff calls store, and retries with backoff while another volume is uploading.
func (v *volume) storeWithBackoff(ctx context.Context) error {
	for backoff := 15 * time.Second; ; backoff *= 2 {
		err := v.store(ctx)
		var claimed *ClaimedError
		if !errors.As(err, &claimed) {
			return err
		}
		time.Sleep(min(backoff, time.Until(claimed.Until)))
	}
}

// If the volume with the claim dies, a volume that must free disk space waits for at most one claim
// TTL.
func TestDeadClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{})
		if _, err := newVolume(bucket.Plain(s), "dead").FindOrClaim(t.Context(), folder); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if err := newVolume(bucket.Plain(s), "pressed").storeWithBackoff(t.Context()); err != nil || time.Since(began) > DefaultClaimTTL {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}
