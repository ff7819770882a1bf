package overview

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/status"
)

const prefix = catalogtest.Prefix

type world struct {
	*catalogtest.Bucket
	t     *testing.T
	store *bucket.Bucket // for summaries, and for reading
}

func inWorld(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		b := catalogtest.New(t)
		test(&world{b, t, bucket.Plain(b)})
	})
}

func (w *world) do(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// mount adds a running volume with a summary. change may be nil.
func (w *world) mount(node int, change func(*summary.Summary)) *catalogtest.Replica {
	w.t.Helper()
	r := w.Replica(fmt.Sprint("kafka-", node), node, 0)
	s := &summary.Summary{VolumeID: r.Owner.Volume, Epoch: r.Owner.Epoch, Cluster: catalogtest.Cluster, Node: fmt.Sprint(node), Host: "host", Version: "0.4.0"}
	if change != nil {
		change(s)
	}
	w.do(summary.Write(w.t.Context(), w.store, prefix, r.Name, s))
	return r
}

func (w *world) unmount(r *catalogtest.Replica) {
	b, err := json.Marshal(bucket.Heartbeat{Unmounted: true})
	w.do(err)
	w.Object(bucket.HeartbeatKey(prefix, r.Name, 1), b, nil)
}

// read returns the only cluster.
func (w *world) read() *Cluster {
	w.t.Helper()
	r, err := Read(w.t.Context(), w.store, prefix)
	w.do(err)
	if len(r.Clusters) != 1 || r.Cluster(catalogtest.Cluster) == nil {
		w.t.Fatalf("the clusters are %+v", r.Clusters)
	}
	return &r.Clusters[0]
}

// expect compares the node, the health and the problems of all volumes.
func (w *world) expect(want string) *Cluster {
	w.t.Helper()
	c := w.read()
	var rows []string
	for _, v := range c.Volumes {
		rows = append(rows, strings.Join(append([]string{v.Node, string(v.Health)}, v.Problems...), " "))
	}
	if got := strings.Join(rows, "; "); got != want {
		w.t.Errorf("\n got %s\nwant %s", got, want)
	}
	return c
}

func TestHealthOfAVolume(t *testing.T) {
	with := func(change func(*summary.Summary)) func(*world) { return func(w *world) { w.mount(1, change) } }
	then := func(f func(*world, *catalogtest.Replica)) func(*world) {
		return func(w *world) { f(w, w.mount(1, nil)) }
	}
	const overdue = bucket.HeartbeatTimeout + time.Second
	for name, tc := range map[string]struct {
		setUp    func(*world)
		want     string
		severity status.Severity
	}{
		"healthy":  {with(nil), "1 ok", ""},
		"starting": {with(func(s *summary.Summary) { s.Starting = true }), "1 starting", ""},
		"with problems": {with(func(s *summary.Summary) {
			s.Problems = []status.Problem{{Code: "disk-full", Severity: status.SeverityError}, {Code: "paused", Severity: status.SeverityWarning}}
		}), "1 error disk-full paused", status.SeverityError},
		"just before the timeout": {then(func(*world, *catalogtest.Replica) { time.Sleep(bucket.HeartbeatTimeout) }), "1 ok", ""},
		"dead":                    {then(func(*world, *catalogtest.Replica) { time.Sleep(overdue) }), "1 silent silent", status.SeverityError},
		"unmounted":               {then((*world).unmount), "1 unmounted unmounted", status.SeverityWarning},
		"unmounted for long":      {then(func(w *world, r *catalogtest.Replica) { w.unmount(r); time.Sleep(overdue) }), "1 silent silent", status.SeverityError},
		"older version":           {func(w *world) { w.Replica("a", 1, 0) }, "1 unknown no-summary", status.SeverityWarning},
		"dead older version":      {func(w *world) { w.Replica("a", 1, overdue) }, "1 silent silent", status.SeverityError},
		"version without heartbeats": {func(w *world) {
			w.Claim(-1)
			time.Sleep(overdue)
		}, "7 unknown no-summary", status.SeverityWarning},
		"older version, formatted after its claim": {func(w *world) {
			r := w.Replica("a", 1, 0)
			r.Owner.Broker = ""
			r.Claim(0)
			r.PutManifests()
		}, "1 unknown no-summary", status.SeverityWarning},
		"emptied before its mount": {func(w *world) {
			r := w.mount(1, func(s *summary.Summary) { s.Cluster, s.Node = "", "" })
			r.Owner.Broker = ""
			r.Claim(0)
			r.PutManifests()
		}, "1 ok", ""},
		"summary of an earlier mount": {with(func(s *summary.Summary) { s.Epoch-- }), "1 unknown no-summary", status.SeverityWarning},
		"summary of an earlier disk":  {with(func(s *summary.Summary) { s.VolumeID = "other" }), "1 unknown no-summary", status.SeverityWarning},
		"summary not renewed":         {then(func(_ *world, r *catalogtest.Replica) { time.Sleep(overdue); r.Claim(0) }), "1 unknown no-summary", status.SeverityWarning},
		"damaged summary": {then(func(w *world, r *catalogtest.Replica) {
			w.Object(summary.Key(prefix, r.Name), []byte("x"), nil)
		}), "1 unknown summary-unreadable", status.SeverityError},
		"beside leftovers and foreign files": {then(func(w *world, _ *catalogtest.Replica) {
			removed := w.mount(2, nil)
			w.do(w.Delete(w.t.Context(), bucket.OwnerKey(prefix, removed.Name)))
			w.Object(prefix+"/notes/owner", []byte("x"), nil)
		}), "1 ok", ""},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				tc.setUp(w)
				if c := w.expect(tc.want); c.Volumes[0].Severity != tc.severity || c.BrokersChecked {
					t.Errorf("got %+v", c)
				}
			})
		})
	}
}

func withBrokers(nodes ...string) func(*summary.Summary) {
	return func(s *summary.Summary) {
		for _, node := range nodes {
			s.Brokers = append(s.Brokers, summary.Broker{Node: node, Host: "advertised-" + node})
		}
	}
}

// The newest list of brokers counts. A clone is no mount of its broker, and adds no problem.
func TestComparesVolumes(t *testing.T) {
	inWorld(t, func(w *world) {
		w.mount(1, withBrokers("1", "2", "3", "4", "5"))
		time.Sleep(time.Second)
		w.mount(2, withBrokers("1", "2", "3", "10", "11"))
		w.mount(3, func(s *summary.Summary) { s.Version = "0.4.1" })
		w.mount(4, nil)
		clone := w.mount(10, func(s *summary.Summary) { s.Version = "0.5.0" })
		clone.Owner.CloneOf = "original"
		clone.Claim(time.Hour)
		c := w.expect("1 ok; 2 ok; 3 warning mixed-versions; 4 warning broker-down; 10 no-mount no-mount; 10 silent silent; 11 no-mount no-mount")
		var problems []string
		for _, p := range c.Problems {
			problems = append(problems, fmt.Sprint(p.Code, p.Affects))
		}
		if got := fmt.Sprint(problems); got != "[mixed-versions[broker 3] broker-down[broker 4] no-mount[broker 10 broker 11]]" {
			t.Errorf("the problems are %s", got)
		}
		if !c.BrokersChecked || c.Volumes[4].Host != "advertised-10" || c.Totals.Volumes != 4 {
			t.Errorf("got %+v", c)
		}
	})
}

func TestTotals(t *testing.T) {
	inWorld(t, func(w *world) {
		for node, currency := range []string{"USD", "USD", "EUR"} {
			w.mount(node, func(s *summary.Summary) {
				s.Sizes = summary.Sizes{DiskSize: 1, DiskUsed: 2, Local: 3, Remote: 4, Stored: 5, Saved: 6}
				if node > 0 { // the first is of version 0.6.0, and the second has only empty segments
					s.LocalLog = new(int64(node - 1))
				}
				s.SharingRatio = float64(node) // the first has not measured it
				s.Cost = &status.Cost{Currency: currency, StorageMonth: 1.5, HistoryMonth: 1}
			})
		}
		w.Replica("old", 9, 0)
		totals := w.read().Totals
		if got := totals.LocalLogSize(); got != 3+0+1 {
			t.Errorf("the local segments have %d bytes", got)
		}
		totals.LocalLog = nil // would be printed as an address
		if got := fmt.Sprint(totals); got != "{4 3 {3 6 9 12 15 18 0 0 <nil>} 1.5 [{{USD 3 2 0 0} 2} {{EUR 1.5 1 0 0} 1}]}" {
			t.Errorf("got %s", got)
		}
	})
}

// Without the identity, a reader sees which volumes run, and never calls them healthy.
func TestEncryptedSummaries(t *testing.T) {
	inWorld(t, func(w *world) {
		key, err := codec.NewKey()
		w.do(err)
		w.store = bucket.New(w.Bucket, codec.StaticKeys{key})
		w.mount(1, nil)
		w.mount(2, nil).Claim(time.Hour)
		w.expect("1 ok; 2 silent silent")
		w.store = bucket.Plain(w.Bucket)
		c := w.expect("1 unknown summary-unreadable; 2 silent silent")
		if c.Volumes[0].Host != "" || !strings.Contains(c.Problems[0].Fix, "--encryption-identity-file") {
			t.Errorf("got %+v", c)
		}
	})
}

// Volumes without a summary are found wherever their keys sort among those of the others.
func TestFindsEveryVolume(t *testing.T) {
	names := []string{"A", "k", "k-1", "k-1-a", "k-1.b", "k-10", "k-2", "k0", "z"}
	for published := range 1 << len(names) {
		inWorld(t, func(w *world) {
			for i, name := range names {
				w.Replica(name, i, 0)
				if published&(1<<i) != 0 {
					w.Object(summary.Key(prefix, name), []byte("x"), nil)
				}
			}
			if c := w.read(); len(c.Volumes) != len(names) {
				t.Fatalf("summaries %b: got %+v", published, c.Volumes)
			}
		})
	}
}

func TestFailsIfTheStoreDoes(t *testing.T) {
	for _, part := range []string{"_status/", ".summary", "owner", "alive-"} {
		inWorld(t, func(w *world) {
			w.mount(1, nil)
			w.SetHook(func(_ context.Context, _, key string) error {
				if strings.Contains(key, part) {
					return objstore.ErrTransient
				}
				return nil
			})
			if r, err := Read(w.t.Context(), bucket.Plain(w), prefix); !errors.Is(err, objstore.ErrTransient) {
				t.Errorf("%s: got %+v, %v", part, r, err)
			}
		})
	}
}

// Each volume has more keys than a page of a listing, and every tenth has no summary.
func TestRoundTripsOfAHundredBrokers(t *testing.T) {
	const brokers, latency = 100, 30 * time.Millisecond
	inWorld(t, func(w *world) {
		for node := range brokers {
			r := w.mount(node, nil)
			if node%10 == 0 {
				w.do(w.Delete(w.t.Context(), summary.Key(prefix, r.Name)))
			}
			for i := range objstore.PageSize + 1 {
				w.Object(fmt.Sprintf("%s/%s/.tierfs/manifest-%032d", prefix, r.Name, i), []byte("x"), nil)
			}
		}
		w.SetHook(func(_ context.Context, op, _ string) error {
			if op == "put" || op == "delete" {
				return objstore.ErrAuth
			}
			time.Sleep(latency)
			return nil
		})
		began := time.Now()
		c := w.read()
		took := time.Since(began)
		t.Logf("%d sequential round trips, %s; %d LIST, %d HEAD, %d GET", took/latency, took, w.Count("list"), w.Count("head"), w.Count("get"))
		if len(c.Volumes) != brokers || c.Totals.Summaries != 90 || took/latency > 40 {
			t.Errorf("%d volumes and %d summaries took %s", len(c.Volumes), c.Totals.Summaries, took)
		}
	})
}
