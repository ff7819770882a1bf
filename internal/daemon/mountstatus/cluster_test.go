package mountstatus

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/status"
)

// mount is a publisher together with the state that it publishes.
type mount struct {
	*publisher
	store     *sim.Store
	heartbeat time.Time
	status    status.Status
}

func newMount() *mount {
	m := &mount{store: sim.New(sim.Options{})}
	m.publisher = &publisher{
		Store: bucket.Plain(m.store), Prefix: "p", Volume: "v", Log: alert.Watch(slog.New(slog.DiscardHandler)),
		Heartbeat:  func() time.Time { return m.heartbeat },
		StoreFails: func() bool { return m.status.Store.Error != "" },
		Summary:    func() *summary.Summary { return summarize(&m.status) },

		DiskStalled: func() bool { return false },
	}
	return m
}

// putsInAMinute runs the publisher, and returns how often it has sent its summary.
func (m *mount) putsInAMinute(t *testing.T) int {
	before := m.store.Count("put")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute-time.Millisecond)
	defer cancel()
	m.Run(ctx)
	return m.store.Count("put") - before
}

func TestPublishesWithHeartbeatsAndChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMount()
		for _, step := range []struct {
			name   string
			change func()
			puts   int
		}{
			{"not the owner yet", func() { m.status.Unread = 1 }, 0},
			{"first heartbeat", func() { m.heartbeat = time.Now() }, 1},
			{"end of the scan", func() { m.status.Unread = 0 }, 1},
			{"other figures", func() { m.status.Disk.Used++ }, 0},
			{"far more in the store", func() { m.status.Stored.Bytes = 100 }, 1},
			{"a little more", func() { m.status.Stored.Bytes++ }, 0},
			{"a problem", func() { m.status.Problems = []status.Problem{{Code: "paused", Problem: "for 1 minute"}} }, 1},
			{"another text", func() { m.status.Problems[0].Problem = "for 2 minutes" }, 0},
			{"next heartbeat", func() { m.heartbeat = time.Now() }, 1},
			{"no problem", func() { m.status.Problems = nil }, 1},
			{"ownership lost", func() { m.heartbeat, m.status.Problems = time.Time{}, []status.Problem{{Code: "not-owner"}} }, 0},
		} {
			step.change()
			if puts := m.putsInAMinute(t); puts != step.puts {
				t.Errorf("%s: %d PUTs, want %d", step.name, puts, step.puts)
			}
		}
	})
}

func TestFlappingHealthIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMount()
		m.heartbeat = time.Now()
		m.Summary = func() *summary.Summary {
			m.status.Unread = 1 - m.status.Unread
			return summarize(&m.status)
		}
		const minutes = 60
		puts := 0
		for range minutes {
			puts += m.putsInAMinute(t)
		}
		if puts < minutes || puts > 1+changeBurst+minutes {
			t.Errorf("%d PUTs in %d minutes", puts, minutes)
		}
	})
}

// A refusal is a problem until a retry succeeds. A failure of the whole store is already reported.
func TestFailedPublication(t *testing.T) {
	for _, tc := range []struct {
		failure error
		others  string
		alerts  int
	}{{objstore.ErrAuth, "", 1}, {objstore.ErrAuth, "denied", 0}, {objstore.ErrTransient, "", 0}} {
		failure := tc.failure
		synctest.Test(t, func(t *testing.T) {
			m := newMount()
			m.heartbeat = time.Now()
			m.status.Store.Error = tc.others
			m.store.SetHook(func(context.Context, string, string) error { return failure })
			if puts := m.putsInAMinute(t); puts != 2 || len(alert.Active(m.Log)) != tc.alerts {
				t.Errorf("%v: %d PUTs, alerts %v", failure, puts, alert.Active(m.Log))
			}
			m.store.SetHook(nil)
			if puts := m.putsInAMinute(t); puts != 1 || len(alert.Active(m.Log)) != 0 {
				t.Errorf("after %v: %d PUTs, alerts %v", failure, puts, alert.Active(m.Log))
			}
		})
	}
}

type lostKey struct{ codec.StaticKeys }

func (lostKey) Active(context.Context) (*codec.Key, error) { return nil, codec.ErrKey }

func TestLostKeyDeletesTheSummary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMount()
		m.heartbeat = time.Now()
		m.putsInAMinute(t)
		m.Store = bucket.New(m.store, lostKey{})
		m.status.Problems = []status.Problem{{Code: "encryption-key"}}
		if puts := m.putsInAMinute(t); puts != 0 || len(m.store.Keys()) != 0 {
			t.Errorf("%d PUTs; the store has %v", puts, m.store.Keys())
		}
	})
}

func TestSummaryOmitsDetails(t *testing.T) {
	s := summarize(&status.Status{
		Problems: []status.Problem{{Problem: strings.Repeat("é", maxText), Detail: "an error"}},
		Stored:   status.Stored{Bytes: 9}, Shared: status.Shared{SavedBytes: 6}, Backup: &status.Backup{State: "on"},
	})
	if p := s.Problems[0]; p.Detail != "" || len(p.Problem) > maxText+len("…") || s.Stored != 3 || s.Saved != 6 || s.Backup != "starting" {
		t.Errorf("got %+v", s)
	}
}

func TestPageURL(t *testing.T) {
	for _, tc := range [][3]string{
		{"", "", ""},
		{":9464", "[::]:9464", "http://host:9464/"},
		{"0.0.0.0:0", "0.0.0.0:41000", "http://host:41000/"},
		{"kafka-1.example:9464", "10.0.0.1:9464", "http://kafka-1.example:9464/"},
		{"[::1]:9464", "[::1]:9464", "http://[::1]:9464/"},
	} {
		if got := pageURL(tc[0], tc[1], "host"); got != tc[2] {
			t.Errorf("%q: got %q, want %q", tc[0], got, tc[2])
		}
	}
}

// withCache runs a test with a cluster of two volumes, which has deleted the topic "gone".
func withCache(t *testing.T, test func(t *testing.T, b *catalogtest.Bucket, c *viewCache)) {
	synctest.Test(t, func(t *testing.T) {
		b := catalogtest.New(t)
		r := b.Replica("a", 1, 0)
		r.Log("orders-0").Upload(0, 5)
		r.PutManifests()
		b.Replica("b", 2, 0)
		final, err := bucket.EncodeManifest(bucket.FinalManifest{
			Volume: r.Owner.Volume, Cluster: catalogtest.Cluster, Removed: time.Now(), Until: time.Now().Add(time.Hour),
			Manifest: bucket.Manifest{Path: "gone-0", Files: map[string][]byte{bucket.TopicFile: []byte("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAg")}},
		})
		if err != nil {
			t.Fatal(err)
		}
		b.Object(bucket.FinalManifestKey(catalogtest.Prefix, "a", marker.NewIncarnation()), final, nil)
		c := newViewCache(catalog.Options{Store: bucket.Plain(b), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix}, "a", func() string { return catalogtest.Cluster })
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { c.Run(ctx) })
		test(t, b, c)
	})
}

func TestCacheReadsOnlyOnDemand(t *testing.T) {
	withCache(t, func(t *testing.T, b *catalogtest.Bucket, c *viewCache) {
		var mu sync.Mutex
		requests := map[string]int{}
		b.SetHook(func(_ context.Context, op, key string) error {
			mu.Lock()
			defer mu.Unlock()
			requests[op+" "+key]++
			return nil
		})
		expect := func(when string, reads, searches int) {
			mu.Lock()
			defer mu.Unlock()
			if requests["list p/_status/"] != reads || requests["head p/a/.tierfs/cluster"] != searches || requests["head p/b/.tierfs/cluster"] != 0 {
				t.Errorf("%s: want %d reads and %d searches, and only the own cluster state: %v", when, reads, searches, requests)
			}
		}
		time.Sleep(time.Minute)
		expect("without a viewer", 0, 0)
		for range 5 * 60 {
			c.View()
			time.Sleep(time.Second - time.Millisecond)
		}
		expect("after a request in each second of five minutes", 10, 2)
		time.Sleep(time.Hour)
		expect("after the viewer has left", 11, 3)
	})
}

func TestCacheKeepsItsViewDuringAnOutage(t *testing.T) {
	withCache(t, func(t *testing.T, b *catalogtest.Bucket, c *viewCache) {
		for _, failure := range []error{nil, errors.New("unreachable"), nil} {
			b.SetHook(func(context.Context, string, string) error { return failure })
			c.View()
			time.Sleep(2 * minReadInterval)
			synctest.Wait()
			v := c.View()
			if v.Cluster == nil || len(v.Cluster.Volumes) != 2 || len(v.Deleted) != 1 || v.Deleted[0].Name != "gone" || (v.Error != "") != (failure != nil) {
				t.Errorf("%v: got %+v", failure, v)
			}
		}
	})
}

func TestPublishesWhenTheBrokerChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMount()
		m.Summary = func() *summary.Summary {
			return &summary.Summary{VolumeID: "id", BrokerStopped: m.status.BrokerStopped}
		}
		var want time.Time
		for i, stopped := range []bool{true, false, false, true, true, true} {
			if i == 5 { // the mount restarts
				m.checked, m.published = nil, nil
			}
			if i > 0 && stopped != m.status.BrokerStopped {
				want = time.Now()
			}
			m.heartbeat, m.status.BrokerStopped = time.Now(), stopped
			m.putsInAMinute(t)
			if got := m.published.BrokerChanged; !got.Equal(want) {
				t.Errorf("step %d: got %v, want %v", i, got, want)
			}
		}
	})
}

// A stall is published within seconds, although the checks are far apart and the uploads cannot be
// sampled.
func TestPublishesAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMount()
		m.heartbeat = time.Now()
		var stalled atomic.Bool
		resumed := make(chan struct{})
		m.DiskStalled = stalled.Load
		m.Summary = func() *summary.Summary {
			time.Sleep(time.Second) // so the next check is due in a minute
			if stalled.Load() {
				return &summary.Summary{Problems: []status.Problem{{Code: "disk-stalled"}}}
			}
			return &summary.Summary{}
		}
		m.Uploads = func() *summary.Uploads {
			if stalled.Load() {
				<-resumed
			}
			return &summary.Uploads{}
		}

		var running sync.WaitGroup
		running.Go(func() { m.Run(t.Context()) })
		t.Cleanup(running.Wait)
		defer close(resumed)
		time.Sleep(10 * time.Second)

		for i, state := range []bool{true, false} {
			stalled.Store(state)
			time.Sleep(6 * time.Second)
			if puts := m.store.Count("put"); puts != i+2 {
				t.Errorf("stalled: %v; %d PUTs", state, puts)
			}
		}
	})
}
