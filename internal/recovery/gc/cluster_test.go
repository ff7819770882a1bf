package gc_test

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
	"github.com/tierfs/tierfs/internal/recovery/check/drill"
	"github.com/tierfs/tierfs/internal/recovery/gc"
)

// lostCluster is a world whose cluster has been silent for an hour.
type lostCluster struct {
	*world
	bucket   *catalogtest.Bucket
	replicas []*catalogtest.Replica
	target   gc.Target
}

// withLostCluster runs a test with volumes k-0, k-1 and so on. Partition t-N has two shared segments,
// and a replica on k-N and on the next volume. k-0 also has a tail of t-0 and a private partition.
func withLostCluster(t *testing.T, volumes int, test func(w *lostCluster)) {
	synctest.Test(t, func(t *testing.T) {
		b := catalogtest.New(t)
		w := &lostCluster{
			world:  &world{b.Store, t, gc.Options{Store: bucket.Plain(b), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix}},
			bucket: b, target: gc.Target{Cluster: catalogtest.Cluster},
		}
		for i := range volumes {
			r := b.Replica(fmt.Sprint("k-", i), i, 0)
			r.Log(fmt.Sprint("t-", i)).Upload(0, 10, 20)
			r.Log(fmt.Sprint("t-", (i+volumes-1)%volumes)).Upload(0, 10, 20)
			if i == 0 {
				r.Logs["t-0"].Tail(20, 25)
				r.Private = true
				r.Topic = "AAAAAAAAAAAAAAAAAAAAAg"
				r.Log("u-0").Upload(0, 5)
			}
			r.PutManifests()
			r.Backup()
			w.publish(r, catalogtest.Cluster)
			w.replicas = append(w.replicas, r)
		}
		w.putPoint(catalogtest.Cluster)
		w.putRequest(catalogtest.Cluster)
		time.Sleep(time.Hour)
		test(w)
	})
}

func (w *world) publish(r *catalogtest.Replica, cluster string) {
	w.do(summary.Write(w.t.Context(), bucket.Plain(w), "p", r.Name, &summary.Summary{VolumeID: r.Owner.Volume, Epoch: r.Owner.Epoch, Cluster: cluster}))
}

func (w *world) putPoint(cluster string) {
	point := &clusterstate.Point{State: &clusterstate.State{Cluster: cluster}, Ended: time.Now()}
	w.do(clusterstate.WritePoint(w.t.Context(), bucket.Plain(w), "p", "k-0", point))
	w.do(clusterstate.WriteLease(w.t.Context(), bucket.Plain(w), "p", cluster, &clusterstate.Lease{Volume: "k-0"}))
}

// putRequest writes what a killed attach and a killed realign leave.
func (w *world) putRequest(cluster string) {
	box := attachplan.Mailbox{Store: bucket.Plain(w), Prefix: "p", Cluster: cluster}
	request := &attachplan.Request{ID: attachplan.NewID()}
	w.do(box.Post(w.t.Context(), request))
	w.do(box.Respond(w.t.Context(), request.ID, "k-0", &attachplan.Response{}))

	journal := bucket.RealignJournal{Store: bucket.Plain(w), Prefix: "p", Cluster: cluster}
	w.do(journal.Put(w.t.Context(), bucket.RealignIntent{Topic: "t", TopicID: catalogtest.TopicID}))
	w.put(journal.LeasePrefix()+"0123456789abcdef", "{}")
}

// other adds a running volume of another cluster. If cluster is empty, its cluster is unknown.
func (w *lostCluster) other(name, cluster string) *catalogtest.Replica {
	r := w.bucket.Replica(name, 0, 0)
	r.Owner.Broker = "cluster.id=" + cluster
	r.Files = map[string][]byte{"meta.properties": []byte(r.Owner.Broker)}
	r.Claim(0)
	w.publish(r, cluster)
	return r
}

// segments returns the keys of the segments, the references and the deletion notices.
func (w *world) segments() []string {
	return slices.Concat(w.keys(".log"), w.keys(".ref"), w.keys(".doomed"))
}

// A cluster takes only the two waits of one volume, and another cluster keeps all of its objects.
func TestRemoveCluster(t *testing.T) {
	withLostCluster(t, 30, func(w *lostCluster) {
		ours := w.Keys()
		w.other("new", "D")
		w.putPoint("D")
		w.putRequest("D")
		w.put(bucket.MailboxDir("p", catalogtest.Cluster)+"/request.bak", "foreign")
		others := slices.DeleteFunc(w.Keys(), func(key string) bool { return slices.Contains(ours, key) })
		p := w.prepare(w.target)
		w.same("plan", []any{len(p.Volumes), p.State, p.References, p.SharedSegments, len(p.Lost)}, []any{30, gc.MayBeInUse, 120, 60, 31})
		w.same("lost", []any{p.Lost[0], p.Lost[1], p.Lost[30]}, "[t-0: offsets 0 to 24 t-1: offsets 0 to 19 u-0: offsets 0 to 4]")
		began := time.Now()
		shared, err := p.Run(w.t.Context())
		w.do(err)
		w.same("keys", w.Keys(), others)
		w.same("shared segments, and time", []any{shared, time.Since(began)}, []any{60, 2 * share.DefaultWait})
	})
}

// A cluster that had attached the topics has released them while gc was waiting, and no member is left to sweep them.
func TestRemoveOrphansOfACluster(t *testing.T) {
	withLostCluster(t, 2, func(w *lostCluster) {
		for _, key := range w.keys("_shared/", ".log") {
			w.put(bucket.Stem(strings.TrimSuffix(key, ".log")).Ref(1), `{"attached_by":"p/new","shift":1}`)
		}
		_, err := w.prepare(w.target).Run(w.t.Context())
		w.do(err)
		if _, err := gc.Prepare(w.t.Context(), w.opt, w.target); !errors.Is(err, gc.ErrNothingToRemove) {
			t.Fatalf("the attached segments are no orphans, but got %v", err)
		}

		refs := w.keys(".ref")
		w.do(w.Delete(w.t.Context(), refs[1:]...))
		foreign := w.keys(path.Dir(refs[1]), ".log")[0] + ".bak"
		w.put(foreign, "an operator's copy")
		shared, err := w.prepare(w.target).Run(w.t.Context())
		w.do(err)

		kept := append(w.keys(path.Dir(refs[0])), foreign)
		w.same("deleted segments, and the remaining keys", []any{shared, w.Keys()}, []any{3, kept})
		w.same("remaining segments, with the copy", len(w.keys(".log")), 2)
	})
}

// One volume that may not be removed keeps the whole cluster.
func TestClusterIsRefused(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(w *lostCluster)
		want   error
	}{
		"running":       {func(w *lostCluster) { w.replicas[2].Claim(0) }, gc.ErrInUse},
		"later version": {func(w *lostCluster) { w.put("p/k-2/.tierfs/future", "x") }, gc.ErrNewerVersion},
		"another prefix": {func(w *lostCluster) {
			owner := w.owner("p/k-2")
			owner.Epoch++
			w.derive("q/k-2", "p/k-2", owner, false)
		}, gc.ErrInUse},
	} {
		t.Run(name, func(t *testing.T) {
			withLostCluster(t, 3, func(w *lostCluster) {
				tc.change(w)
				w.refuses(w.target, tc.want)
				if err := w.prepare(w.target).Refusal; !strings.Contains(err.Error(), "k-2") {
					t.Errorf("the refusal does not name the volume: %v", err)
				}
			})
		})
	}
}

// A new cluster with the lost one's id is not removed with it, even if no mount of it is running.
func TestNewClusterWithTheSameID(t *testing.T) {
	attachAndStop := func(w *lostCluster) {
		r := w.other("new", catalogtest.Cluster)
		stem := bucket.Stem(strings.TrimSuffix(w.keys("/t-1/", ".log")[0], ".log"))
		w.putJSON(stem.Ref(7), map[string]any{"attached_by": "p/new", "id": r.Owner.Volume, "shift": 1})
		time.Sleep(time.Hour)
	}
	for name, tc := range map[string]struct {
		change func(w *lostCluster)
		want   error
	}{
		"has attached":    {attachAndStop, gc.ErrUndecided},
		"is attaching":    {func(w *lostCluster) { w.putRequest(catalogtest.Cluster) }, gc.ErrInUse},
		"has a new point": {func(w *lostCluster) { w.putPoint(catalogtest.Cluster) }, gc.ErrInUse},
	} {
		t.Run(name, func(t *testing.T) {
			withLostCluster(t, 3, func(w *lostCluster) {
				tc.change(w)
				w.refuses(w.target, tc.want)
			})
		})
	}
	// A source that ran after the attach shows that the cluster has attached a topic of its own.
	withLostCluster(t, 3, func(w *lostCluster) {
		attachAndStop(w)
		w.replicas[1].Claim(0)
		time.Sleep(time.Hour)
		w.do(w.run(w.prepare(w.target)))
		w.same("keys", w.Keys(), none)
	})
}

// An attach request that is posted during the waits stays.
func TestClusterKeepsALaterRequest(t *testing.T) {
	withLostCluster(t, 3, func(w *lostCluster) {
		w.opt.Waiting = func(int, time.Time) { w.putRequest(catalogtest.Cluster) }
		w.do(w.run(w.prepare(w.target)))
		w.same("requests", len(w.keys("/request")), 1)
	})
}

// A policy that denies the summaries stops the removal of a cluster, but not that of a volume.
func TestSummariesAreDenied(t *testing.T) {
	withLostCluster(t, 3, func(w *lostCluster) {
		w.SetHook(func(_ context.Context, _, key string) error {
			if strings.HasPrefix(key, "p/"+summary.Dir+"/") {
				return objstore.ErrAuth
			}
			return nil
		})
		if _, err := gc.Prepare(w.t.Context(), w.opt, w.target); !errors.Is(err, objstore.ErrAuth) {
			t.Errorf("got %v", err)
		}
		w.remove("k-2")
	})
}

// If one volume returns, all volumes keep their segments, and get their own references back. That
// includes a volume that shares no segment.
func TestVolumeOfAClusterReturns(t *testing.T) {
	for _, name := range []string{"k-1", "empty"} {
		withLostCluster(t, 5, func(w *lostCluster) {
			w.bucket.Replica("empty", 9, time.Hour)
			before, refs := w.segments(), w.refs("p/k-3")
			w.opt.Waiting = func(int, time.Time) { w.put(bucket.HeartbeatKey("p", name, 1), "{}") }
			if err := w.run(w.prepare(w.target)); !errors.Is(err, gc.ErrInUse) || !strings.Contains(err.Error(), name) {
				t.Errorf("got %v", err)
			}
			w.same("segments", w.segments(), before)
			w.same("references", w.refs("p/k-3"), refs)
		})
	}
}

// A request about a segment checks each volume that uses it, however recently all were checked.
func TestVolumeReturnsBetweenTwoRequests(t *testing.T) {
	for _, name := range []string{"k-0", "k-1"} {
		withLostCluster(t, 2, func(w *lostCluster) {
			w.opt.Wait = time.Second
			before := w.segments()
			w.opt.Waiting = func(int, time.Time) { w.put(bucket.HeartbeatKey("p", name, 1), "{}") }
			if err := w.run(w.prepare(w.target)); !errors.Is(err, gc.ErrInUse) {
				t.Errorf("got %v", err)
			}
			w.same("segments", w.segments(), before)
		})
	}
}

// The segments that a cluster has attached stay, and the others go.
func TestClusterKeepsAttachedSegments(t *testing.T) {
	withLostCluster(t, 3, func(w *lostCluster) {
		r := w.other("new", "D")
		r.Log("t-1").Upload(0, 10, 20)
		r.PutManifests()
		want := slices.Concat(w.keys("/t-1/", ".log"), w.refs("p/new"))
		w.do(w.run(w.prepare(w.target)))
		w.same("segments", w.segments(), want)
		w.same("volumes", w.keys("k-"), none)
	})
}

// A clone is not removed, and keeps what it reads. The next run finds the volumes by their summaries
// if only their manifests had the cluster id.
func TestClusterKeepsWhatACloneNeeds(t *testing.T) {
	withLostCluster(t, 3, func(w *lostCluster) {
		w.derive("p/clone", "p/k-0", bucket.Owner{Volume: "clone", Epoch: 1, CloneOf: w.replicas[0].Owner.Volume, Broker: "cluster.id=C"}, false)
		w.replicas[1].Owner.Broker = ""
		w.replicas[1].Claim(0)
		time.Sleep(time.Hour)
		p := w.prepare(w.target)
		w.same("plan", []any{len(p.Volumes), p.Clones, p.Kept}, "[3 [clone] map[clone:5]]")
		if err := w.run(p); !errors.Is(err, gc.ErrNeeded) || len(w.keys(".log")) != 5 {
			t.Errorf("%v; the store has %v", err, w.keys(".log"))
		}
		w.do(w.run(w.plan("clone")))
		w.do(w.run(w.prepare(w.target)))
		w.same("keys", w.Keys(), none)
	})
}

// A volume without a cluster id is reported and not removed. It may belong to the cluster, so it
// keeps the backups that have its records.
func TestClusterKeepsTailsOfAnUnidentifiedVolume(t *testing.T) {
	withLostCluster(t, 3, func(w *lostCluster) {
		r := w.other("unknown", "")
		r.Log("t-0").Upload(0, 10, 20)
		r.PutManifests()
		p := w.prepare(w.target)
		w.same("plan", []any{p.Unidentified, p.KeptTails}, "[[unknown] [t-0: offsets 20 to 24]]")
		if err := w.run(p); !errors.Is(err, gc.ErrNeeded) || len(w.keys("pack-")) != 1 {
			t.Errorf("%v; the store has %v", err, w.keys("pack-"))
		}
	})
}

// The store does not say which cluster an earlier disk belonged to, so the plan only names it.
func TestClusterNamesReusedNames(t *testing.T) {
	withLostCluster(t, 3, func(w *lostCluster) {
		w.putJSON(bucket.HeartbeatKey("p", "new", 0), bucket.Heartbeat{Volume: "earlier"})
		time.Sleep(time.Hour)
		w.other("new", "D")
		w.same("reused names", w.prepare(w.target).Reused, "[new]")
	})
}

// After a failure at any deletion, the same command removes the rest.
func TestInterruptedClusterContinues(t *testing.T) {
	for failAt, failed := int64(1), true; failed; failAt++ {
		withLostCluster(t, 2, func(w *lostCluster) {
			p := w.prepare(w.target)
			var deletions atomic.Int64
			w.SetHook(func(_ context.Context, op, _ string) error {
				if op == "delete" && deletions.Add(1) >= failAt {
					return objstore.ErrTransient
				}
				return nil
			})
			failed = w.run(p) != nil
			w.SetHook(nil)
			if failed {
				w.do(w.run(w.prepare(w.target)))
			}
			w.same(fmt.Sprint("keys after a failure at ", failAt), w.Keys(), none)
		})
	}
}

// Version 0.3.0 leaves the summary of a volume behind, and the recovery points of its cluster.
func TestRemainsOfRemovedVolumes(t *testing.T) {
	withLostCluster(t, 3, func(w *lostCluster) {
		w.do(w.Delete(w.t.Context(), slices.Concat(w.keys("p/k-"), w.keys("_shared"))...))
		w.remove("k-1")
		w.same("summaries", w.keys(summary.Dir), []string{summary.Key("p", "k-0"), summary.Key("p", "k-2")})
		w.putPoint(catalogtest.Cluster)
		w.refuses(w.target, gc.ErrInUse)
		time.Sleep(time.Hour)
		w.do(w.run(w.prepare(w.target)))
		w.same("keys", w.Keys(), none)
		if _, err := gc.Prepare(w.t.Context(), w.opt, w.target); !errors.Is(err, gc.ErrNothingToRemove) {
			t.Errorf("got %v", err)
		}
	})
}

func TestRemovesTheSummaryOfAVolume(t *testing.T) {
	withLostCluster(t, 3, func(w *lostCluster) {
		w.remove("k-2")
		w.same("summaries", w.keys(summary.Dir), []string{summary.Key("p", "k-0"), summary.Key("p", "k-1")})
	})
}

// While the releases wait, the drill fails for neither the lost cluster nor another one. It checks
// the lost cluster again if one of its volumes returns.
func TestDrillDuringRemoval(t *testing.T) {
	withLostCluster(t, 3, func(w *lostCluster) {
		check := func() (clusters []string, r *drill.Report) {
			source := attach.Store{Store: bucket.Plain(w.Store), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix}
			r = drill.Run(w.t.Context(), drill.Options{Source: source})
			for _, c := range r.Clusters {
				clusters = append(clusters, c.ID)
			}
			return clusters, r
		}
		ctx, cancel := context.WithCancel(w.t.Context())
		w.opt.Waiting = func(int, time.Time) { cancel() }
		_, err := w.prepare(w.target).Run(ctx)
		w.same("interrupted", errors.Is(err, context.Canceled), true)

		_, r := check()
		w.same("the only cluster", strings.Contains(r.Error, "has begun to delete"), true)

		living := w.other("new", "D")
		living.Topic = "BBBBBBBBBBBBBBBBBBBBBQ"
		living.Log("n-0").Upload(0, 10)
		living.PutManifests()
		clusters, r := check()
		w.same("checked", clusters, "[D]")
		w.same("not checked", slices.Contains(r.NotChecked, "the cluster C, which gc has begun to delete"), true)

		time.Sleep(time.Minute)
		w.replicas[0].Claim(0)
		clusters, _ = check()
		w.same("checked after a mount", clusters, "[C D]")
	})
}

// A policy that was written for an earlier version stops neither the drill nor the removal.
func TestRemovalNoticeIsDenied(t *testing.T) {
	withLostCluster(t, 3, func(w *lostCluster) {
		w.SetHook(func(_ context.Context, _, key string) error {
			if strings.HasPrefix(key, bucket.ClusterRemovalPrefix(catalogtest.Prefix)) {
				return objstore.ErrAuth
			}
			return nil
		})

		source := attach.Store{Store: bucket.Plain(w.Store), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix}
		w.same("checked clusters", len(drill.Run(w.t.Context(), drill.Options{Source: source}).Clusters), 1)

		w.do(w.run(w.prepare(w.target)))
		w.same("keys", w.Keys(), none)
	})
}

// Releases that are due at different times announce one wait.
func TestWaitIsAnnouncedOnce(t *testing.T) {
	withLostCluster(t, 30, func(w *lostCluster) {
		w.SetHook(func(context.Context, string, string) error {
			time.Sleep(time.Millisecond)
			return nil
		})
		var ends []time.Time
		w.opt.Waiting = func(_ int, end time.Time) { ends = append(ends, end) }
		w.do(w.run(w.prepare(w.target)))
		if len(ends) != 1 || time.Since(ends[0]).Abs() > time.Second {
			t.Errorf("the run ends at %v, and has announced %d ends from %v on", time.Now(), len(ends), ends[0])
		}
	})
}

// An abandoned upload leaves only its claim, and a lost cluster has no sweep that would delete it.
func TestClaimWithoutUpload(t *testing.T) {
	withLostCluster(t, 2, func(w *lostCluster) {
		const folder = "00000000000000000020-85e9c55a94a6a8556b32a43f673564b9"
		claim := catalogtest.Prefix + "/_shared/" + catalogtest.Cluster + "/t-0/" + folder + "/claim.1"
		w.bucket.Object(claim, []byte("{}"), nil)

		// A topic that another cluster has attached keeps the group in use.
		keys := w.Keys()
		stem := strings.TrimSuffix(keys[slices.IndexFunc(keys, func(key string) bool { return strings.HasSuffix(key, ".log") })], ".log")
		w.bucket.Object(bucket.Stem(stem).Ref(1), []byte(`{"volume":"staging/k-9","id":"other"}`), nil)

		plan, err := gc.Prepare(w.t.Context(), gc.Options{Store: bucket.Plain(w.bucket), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix}, w.target)
		w.do(err)
		_, err = plan.Run(w.t.Context())
		w.do(err)
		if left := w.Keys(); slices.Contains(left, claim) || !slices.Contains(left, stem+".log") {
			w.t.Errorf("the store has %q", left)
		}
	})
}
