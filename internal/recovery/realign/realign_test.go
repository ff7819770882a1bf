package realign

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/metrics/status"
)

func TestAssignments(t *testing.T) {
	for brokers, want := range map[int32]string{
		3: "[2 3] [2 3 1] [2 1] [2 1 3] [1 2 3]",
		4: "[2 1 3 4] [2 3 4] [2 3 4 1] [2 4 1] [2 4 1 3] [1 2 3]",
	} {
		inWorld(t, brokers, func(w *world) {
			w.create([]int32{1, 2, 3}, 2, 1, 3)
			w.finish()
			w.finish()
			w.wantAssignments(want)
		})
	}
}

func TestPreview(t *testing.T) {
	inWorld(t, 9, func(w *world) {
		w.brokers[2].rack, w.brokers[7].rack = "b", "b"
		w.create([]int32{1, 2, 3}, 1, 2, 3)
		w.create([]int32{1, 2, 3}, 1, 2)
		w.create([]int32{1, 2, 3}, 1)
		w.brokers[3].upload("t-1", []uint64{0, 3, 7, 14})
		w.brokers[3].upload("t-2", keptBounds[:2]) // it only lags
		w.brokers[3].PutManifests()
		keys := w.Keys()
		o := w.options()
		r, err := Preview(w.t.Context(), o)
		w.do(err)
		var got []string
		size := len(w.brokers[2].Logs["t-0"].Batches(0, 14))
		for _, d := range r.Partitions {
			got = append(got, fmt.Sprint(d.Name(), d.Replace, *d.Spare, d.WastedBytes, d.WastedMonth, d.Currency))
		}
		want := fmt.Sprintf("[t-1[2 3] 7 %d %[1]dUSD t-0[2 3] 7 %d %[2]dUSD]", 2*size, size)
		if fmt.Sprint(got) != want || !slices.Equal(keys, w.Keys()) {
			w.t.Errorf("got %s; want %s and an unchanged store", got, want)
		}
		o.Topics = []string{"u*"}
		if _, err := Run(w.t.Context(), o); err == nil {
			w.t.Error("a pattern without a match is accepted")
		}
		w.wantAssignments("")
	})
}

func TestLeftOut(t *testing.T) {
	set := func(id int32, key, value string) func(*world) {
		return func(w *world) { w.brokers[id].values[key] = value }
	}
	mount := func(change func(*summary.Summary)) func(*world) { return func(w *world) { w.publish(3, change) } }
	for want, arrange := range map[string]func(*world){
		"set segment.jitter.ms":    set(1, "segment.jitter.ms", "5"),
		"and 5 on broker 2":        set(2, "segment.bytes", "5"),
		"compacted":                set(1, "cleanup.policy", "compact,delete"),
		"remote.storage.enable":    set(1, "remote.storage.enable", "true"),
		"before Kafka 3.9":         func(w *world) { w.brokers[3].before39 = true },
		"broker 2 is not in sync":  func(w *world) { w.stop(2) },
		"another reassignment":     func(w *world) { w.partitions["t-0"].removing = []int32{2} },
		"another log directory":    func(w *world) { w.brokers[2].dirs["t-0"].future = true },
		"cordoned":                 func(w *world) { w.brokers[3].cordoned = true },
		"broker 2 are cordoned":    func(w *world) { w.brokers[2].cordoned = true },
		"broker 1 are cordoned":    func(w *world) { w.brokers[1].cordoned = true },
		"stay in sync, and 3 must": func(w *world) { w.minInSync = 3 },
		"stay in sync, and 2 must": func(w *world) {
			w.minInSync, w.partitions["t-0"].replicas = 1, []int32{1, 3}
			w.stop(2)
		},
		"kafka.bootstrap_servers":  mount(func(s *summary.Summary) { s.AutoSeedSeconds = 0 }),
		"auto_seed_timeout of 1 s": mount(func(s *summary.Summary) { s.AutoSeedSeconds = 0.01 }),
		"paused": mount(func(s *summary.Summary) {
			s.Problems = []status.Problem{{Code: "paused", Severity: status.SeverityWarning}}
		}),
		"store.share": func(w *world) {
			w.brokers[3].Private = true
			w.brokers[3].upload("t-0", otherBounds)
			w.brokers[3].PutManifests()
		},
		"no producer snapshot": func(w *world) {
			for _, b := range w.brokers {
				b.Logs["t-0"].Snapshot = nil
				b.PutManifests()
			}
		},
	} {
		inWorld(t, 3, func(w *world) {
			w.create([]int32{1, 2, 3}, 1, 3)
			arrange(w)
			r, err := Run(w.t.Context(), w.options())
			w.do(err)
			if got := r.Partitions[0].LeftOut; !strings.Contains(got, want) {
				w.t.Errorf("the reason is %q; want %q", got, want)
			}
			w.wantAssignments("")
		})
	}
}

func TestStopsAtTheFirstCopy(t *testing.T) {
	for _, c := range []struct {
		last        int32 // the broker that does not seed
		err         error
		assignments string
	}{
		{3, errCopied, "[1 2] [1 2 3]"},
		{3, errMisaligned, "[1 2] [1 2 3] [1 2 3]"},
		{4, errCopied, "[1 2 3 4] [] [1 2 3]"},
		{4, errMisaligned, "[1 2 3 4] [1 2 3]"},
	} {
		inWorld(t, c.last, func(w *world) {
			w.create([]int32{1, 2, 3}, 1, 3)
			w.create([]int32{1, 2, 3}, 1, 2)
			b := w.brokers[c.last]
			b.copies, b.bounds = errors.Is(c.err, errCopied), otherBounds
			if err := w.run(); !errors.Is(err, c.err) {
				w.t.Error(err)
			}
			w.wantAssignments(c.assignments)
			b.copies, b.bounds = false, keptBounds
			w.finish()
		})
	}
}

func TestAFewAtATime(t *testing.T) {
	inWorld(t, 30, func(w *world) {
		for i := range int32(24) {
			w.create([]int32{i + 1, i + 2}, i+1, i+2)
		}
		most := 0
		w.before = func() error {
			var adding []int32
			for _, p := range w.partitions {
				adding = append(adding, p.adding...)
			}
			most = max(most, len(adding))
			if len(slices.Compact(slices.Sorted(slices.Values(adding)))) < len(adding) {
				return fmt.Errorf("a broker seeds two replicas: %v", adding)
			}
			return nil
		}
		w.do(w.run())
		w.wantAligned()
		if most != maxParallel {
			w.t.Errorf("up to %d partitions move at a time", most)
		}
	})
}

// The diverged follower may have the only intact copy of some records.
func TestDamagedLeader(t *testing.T) {
	for name, damage := range map[string]func(w *world, stem string){
		"missing":    func(w *world, stem string) { w.do(w.Store.Delete(w.t.Context(), stem+bucket.LogSuffix)) },
		"no indexes": func(w *world, stem string) { w.do(w.Store.Delete(w.t.Context(), stem+bucket.SidecarSuffix)) },
		"short":      func(w *world, stem string) { w.Object(stem+bucket.LogSuffix, []byte("x"), nil) },
		"marked":     func(w *world, stem string) { w.Object(stem+".bad", []byte("{}"), nil) },
	} {
		for n, want := range []string{"", "[1 2 3 4] [1 2 3]"} { // before the preview, or before the removal
			inWorld(t, 4, func(w *world) {
				w.create([]int32{1, 2, 3}, 1, 3)
				w.brokers[4].upload("t-0", keptBounds) // so that it does not upload the damaged segment again
				spare, l := w.brokers[4].Logs["t-0"], w.brokers[1].Logs["t-0"]
				w.after(n, func() {
					w.brokers[4].Logs["t-0"] = spare
					damage(w, l.Key(l.Markers[1], ""))
				})
				r, err := Run(w.t.Context(), w.options())
				if got := fmt.Sprint(r.Partitions[0].LeftOut, err); !strings.Contains(got, "`tierfs check` on broker 1") {
					w.t.Errorf("%s: %s", name, got)
				}
				w.wantAssignments(want)
			})
		}
	}
}

// An older mount may seed the offsets 12 to 14 from a follower before the leader has uploaded them.
func TestSeededBeyondTheLeadersManifest(t *testing.T) {
	for leaderEnd, want := range map[uint64]string{15: "<nil>", 16: errMisaligned.Error(), 12: "broker 1 has not"} {
		inWorld(t, 3, func(w *world) {
			w.create([]int32{1, 2, 3}, 1, 3)
			w.brokers[3].bounds = append(slices.Clone(keptBounds), 15)
			upload := sync.OnceFunc(func() {
				w.brokers[1].Logs["t-0"].Upload(slices.Compact([]uint64{12, leaderEnd})...)
				w.brokers[1].PutManifests()
			})
			began := time.Now()
			w.before = func() error {
				if time.Since(began) > 4*time.Minute {
					upload()
				}
				return nil
			}

			r, err := Run(w.t.Context(), w.options())
			if !strings.Contains(fmt.Sprint(err), want) || r.Partitions[0].Realigned != (leaderEnd == 15) {
				w.t.Errorf("the leader ends at %d: got %v and %+v; want %s", leaderEnd, err, r.Partitions[0], want)
			}
		})
	}
}

func TestLeaderDiffers(t *testing.T) {
	const election = "kafka-leader-election.sh --bootstrap-server HOST:PORT --election-type preferred --topic t --partition 0"
	for name, c := range map[string]struct {
		replicas, diverged []int32 // broker 1 leads
		apart              bool    // the followers differ from each other too
		want               []string
	}{
		"preferred follower": {[]int32{2, 1, 3}, []int32{2, 3}, false, []string{"make broker 2 the leader first: `" + election}},
		"preferred leader":   {[]int32{1, 2, 3}, []int32{2, 3}, false, []string{`\"replicas\":[2,1,3]`, election}},
		"one follower":       {[]int32{1, 2, 3}, []int32{3}, false, nil},
		"all differ":         {[]int32{1, 2, 3}, []int32{2, 3}, true, nil},
		"two replicas":       {[]int32{1, 2}, []int32{2}, false, nil},
		"tie":                {[]int32{1, 2, 3, 4}, []int32{2, 3}, false, nil},
	} {
		inWorld(t, 4, func(w *world) {
			w.create(c.replicas, 1, c.diverged...)
			if c.apart {
				w.brokers[3].upload("t-0", []uint64{0, 3, 7, 14})
				w.brokers[3].PutManifests()
			}

			r, err := Preview(w.t.Context(), w.options())
			w.do(err)
			got, err := json.Marshal(r)
			w.do(err)
			lacks := func(text string) bool { return !strings.Contains(string(got), text) }
			if slices.ContainsFunc(c.want, lacks) || lacks("leader_differs") != (c.want == nil) {
				w.t.Errorf("%s: got %s; want %q", name, got, c.want)
			}
		})
	}
}

// Broker 2 has a kept replica of t-0, and is cordoned after each number of assignments.
func TestCordonedBroker(t *testing.T) {
	for n := range 4 {
		inWorld(t, 4, func(w *world) {
			w.create([]int32{1, 2, 3}, 1, 3)
			w.create([]int32{1, 4, 3}, 1, 3)
			w.after(n, func() { w.brokers[2].cordoned = true })
			_ = w.run() // it stops if it has begun t-0

			r, err := Run(w.t.Context(), w.options())
			changed := !slices.Equal(w.partitions["t-0"].replicas, w.originals["t-0"])
			if changed != (n > 0) || w.reported() != changed || strings.Contains(fmt.Sprint(err), "uncordon") != changed {
				w.t.Errorf("after %v: the error is %v, and t-0 is reported: %t", w.assignments, err, w.reported())
			}
			if r == nil || len(r.Unfinished) != min(n, 1) || w.brokers[3].Logs["t-1"].Markers[1].Start != keptBounds[1] {
				w.t.Errorf("after %v: t-1 is not realigned, or the report is wrong: %+v", w.assignments, r)
			}

			w.brokers[2].cordoned = false
			w.finish()
		})
	}
}

// The leader has rolled at 14, and uploads that segment late. A replica that fetches it rolls at 16.
func TestLeaderWithBacklog(t *testing.T) {
	for assignments, want := range []error{nil, errMisaligned} { // that precede the roll
		inWorld(t, 3, func(w *world) {
			w.create([]int32{1, 2, 3}, 1, 3)
			leader := w.brokers[1]
			roll := sync.OnceFunc(func() {
				leader.Logs["t-0"].Active = 14
				leader.PutManifests()
			})
			upload := sync.OnceFunc(func() {
				leader.Logs["t-0"].Upload(12, 14, 18)
				leader.PutManifests()
				w.brokers[3].bounds = append(slices.Clone(keptBounds), 14, 18)
				if len(w.assignments) > 0 {
					w.brokers[3].Logs["t-0"].Upload(12, 16)
					w.brokers[3].PutManifests()
				}
			})
			uploadAt := time.Now().Add(4 * time.Minute)
			w.before = func() error {
				if len(w.assignments) >= assignments {
					roll()
				}
				if time.Now().After(uploadAt) {
					upload()
				}
				return nil
			}

			if err := w.run(); !errors.Is(err, want) || time.Now().Before(uploadAt) {
				w.t.Errorf("got %v, %v before the upload; want %v", err, time.Until(uploadAt), want)
			}
		})
	}
}

// The uploads that the command waits for change what the preview has shown.
func TestPlanChangesDuringWait(t *testing.T) {
	for want, c := range map[string]struct {
		second, third []uint64 // the later boundaries of the followers
		realigned     bool
	}{
		"also replacing the replica on broker 2": {[]uint64{12, 15, 18}, []uint64{13, 16, 18}, true},
		"make broker 2 the leader first":         {[]uint64{12, 15, 18}, []uint64{13, 15, 18}, false},
		"no longer show":                         {[]uint64{12, 14, 18}, []uint64{13, 14, 18}, false},
	} {
		inWorld(t, 3, func(w *world) {
			w.create([]int32{1, 2, 3}, 1)
			w.brokers[3].upload("t-0", []uint64{0, 4, 8, 13})
			w.brokers[3].PutManifests()
			w.brokers[1].Logs["t-0"].Active = 18
			w.brokers[1].PutManifests()

			upload := sync.OnceFunc(func() {
				w.mu.Lock()
				defer w.mu.Unlock()
				for id, bounds := range map[int32][]uint64{1: {12, 14, 18}, 2: c.second, 3: c.third} {
					b := w.brokers[id]
					b.Logs["t-0"].Upload(bounds...)
					b.PutManifests()
					b.bounds = append(slices.Clone(keptBounds), 14, 18)
				}
			})
			var steps strings.Builder
			o := w.options()
			o.Step = func(text string) {
				fmt.Fprintln(&steps, text)
				upload()
			}

			r, err := Run(w.t.Context(), o)
			w.do(err)
			d := r.Partitions[0]
			if !strings.Contains(steps.String()+d.LeftOut, want) || d.Realigned != c.realigned {
				w.t.Errorf("got %+v; want %q", d, want)
			}
			if !c.realigned {
				w.wantAssignments("")
			} else if previewed := len(w.brokers[1].Logs["t-0"].Batches(8, 13)); d.Segments != 5 || d.WastedBytes <= int64(previewed) {
				w.t.Errorf("the figures are stale: %+v", d)
			}
		})
	}
}
