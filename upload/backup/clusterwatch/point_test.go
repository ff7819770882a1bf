package clusterwatch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

func (w *world) points() []clusterstate.StoredPoint {
	w.t.Helper()
	points, _, err := clusterstate.ListPoints(w.t.Context(), w.store, "", "c")
	w.do(err)
	return points
}

func (w *world) newestPoint() *clusterstate.Point {
	w.t.Helper()
	points := w.points()
	if len(points) == 0 {
		w.t.Fatalf("no point; status %+v", w.Status())
	}
	p, err := clusterstate.ReadPoint(w.t.Context(), bucket.Plain(w.store), points[len(points)-1])
	w.do(err)
	return p
}

func logsOf(p *clusterstate.Point, topic string) []clusterstate.Log {
	return p.Logs[p.State.TopicNamed(topic).ID]
}

// produce writes a record to partition 1 of a topic.
func (w *world) produce(client *kgo.Client, topic string) {
	w.t.Helper()
	w.do(client.ProduceSync(w.t.Context(), &kgo.Record{Topic: topic, Partition: 1}).FirstErr())
}

// begin opens a transaction with a record in a topic, and returns the function that commits it.
func (w *world) begin(id, topic string) (commit func()) {
	client, err := kgo.NewClient(kgo.SeedBrokers(w.kafka.ListenAddrs()...), kgo.Dialer(w.network.DialContext),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.TransactionalID(id), kgo.TransactionTimeout(15*time.Minute))
	w.do(err)
	w.do(client.BeginTransaction())
	w.produce(client, topic)
	return func() {
		defer client.Close()
		w.do(client.EndTransaction(w.t.Context(), kgo.TryCommit))
	}
}

// rounds runs a round of each watcher after one interval.
func (w *world) rounds(watchers ...*Watcher) {
	time.Sleep(interval)
	for _, m := range watchers {
		m.round(w.t.Context())
	}
}

// A worker runs between the requests of a round. It writes a result, commits, and purges its input.
// It also moves on to output topics that are created during the round.
func TestPointHasTheResultsOfItsOffsets(t *testing.T) {
	inWorld(t, func(w *world) {
		random := seedtest.Rand(t)
		w.create("in", "-1")
		outputs := 0
		var done int64
		work := func() {
			if outputs == 0 || random.IntN(8) == 0 {
				outputs++
				w.create(fmt.Sprint("out", outputs), "-1")
			}
			w.produce(w.producer, "in")
			w.produce(w.producer, fmt.Sprint("out", outputs))
			done++
			w.commit("worker", "in", done)
			w.do(w.kafka.DeleteRecords("in", 1, done))
		}
		work()
		paused := make(chan chan struct{})
		for _, key := range []kmsg.Key{kmsg.ListOffsets, kmsg.ListGroups, kmsg.OffsetFetch, kmsg.DescribeACLs} {
			w.kafka.ControlKey(key.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
				w.kafka.SleepControl(func() {
					resume := make(chan struct{})
					paused <- resume
					<-resume
				})
				return nil, nil, false
			})
		}
		for range 10 {
			finished := make(chan struct{})
			go func() { defer close(finished); w.rounds(w.Watcher) }()
			for running := true; running; {
				select {
				case resume := <-paused:
					for range random.IntN(3) {
						work()
					}
					close(resume)
				case <-finished:
					running = false
				}
			}
			p := w.newestPoint()
			var results int64
			for _, topic := range p.State.Topics {
				if logs := p.Logs[topic.ID]; strings.HasPrefix(topic.Name, "out") {
					results += logs[1].End
				}
			}
			offset := p.State.TopicGroups(p.State.TopicNamed("in").ID)[0].Offsets[0].Offset
			if in := logsOf(p, "in")[1]; results < offset || in.Start > offset || in.Start == 0 || in.End < offset {
				w.t.Fatalf("the offset is %d, the input %+v, and there are %d results", offset, in, results)
			}
		}
	})
}

// The group offsets wait for the transactions that were open when they were read, but not for later ones.
func TestOpenTransactionDelaysTheOffsets(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create("out", "-1")
		w.create("untiered", "-1")
		defer w.begin("outside", "untiered")()
		follower := w.mount("f")
		first := w.begin("first", "out")
		w.rounds(w.Watcher, follower)
		began := w.Status().Captured
		w.commit("billing", "orders", 8)
		defer w.begin("second", "out")()
		for range 3 {
			w.rounds(w.Watcher, follower)
		}
		for _, s := range []Status{w.Status(), follower.Status()} {
			if s.Delay != "the transaction at offset 0 of out-1 is open" || time.Since(s.Delayed) < 3*interval || s.Err != nil {
				w.t.Errorf("status: %+v", s)
			}
		}
		if out := logsOf(w.newestPoint(), "out"); out[1].End != clusterstate.UnknownEnd || out[0].End != 0 {
			w.t.Errorf("the logs of the open transaction's topic are %+v", out)
		}
		if follower.Status().Writer != "v" || !w.Status().Saved.After(began) {
			w.t.Errorf("the follower's status is %+v", follower.Status())
		}

		first()
		w.rounds(w.Watcher)
		p := w.newestPoint()
		w.checkOrders(p.State, p.State.TopicNamed("orders").ID, false)
		if out := logsOf(p, "out")[1]; out.ProgressEnd() != 1 {
			w.t.Errorf("the log had one record when the offsets were read, but is %+v", out)
		}
		outside := logsOf(p, "untiered")[1]
		if s := w.Status(); logsOf(p, "out")[1].End != 3 || outside.End != clusterstate.UnknownEnd || s.Delay != "" || !p.OffsetsRead().Equal(began) {
			w.t.Errorf("logs %v, status %+v", p.Logs, s)
		}
	})
}

// Each point has all ends and the new topics, and the group offsets from before the transaction.
func TestOpenTransactionHoldsNoRecordBack(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create("out", "-1")
		w.rounds(w.Watcher)
		before := w.newestPoint()
		defer w.begin("long", "out")()
		w.commit("billing", "orders", 8)

		w.create("new", "-1")
		for n := range int64(3) {
			w.produce(w.producer, "new")
			w.rounds(w.Watcher)

			p := w.newestPoint()
			if logsOf(p, "new")[1].End != n+1 || logsOf(p, "out")[1].End != 1 || !p.OffsetsRead().Equal(before.State.Captured) {
				w.t.Errorf("round %d: the logs are %v, and the offsets from %v", n, p.Logs, p.OffsetsRead())
			}
			w.checkOrders(p.State, p.State.TopicNamed("orders").ID, false)
		}
	})
}

// The points during a long transaction repeat earlier offsets, but neither an earlier error nor the absence of a group.
func TestOpenTransactionRepeatsOnlyOffsets(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create("out", "-1")
		fault := w.kafka.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.ListOffsets}, Topic: "orders", Partitions: []int32{0}, Err: kerr.LeaderNotAvailable, Count: -1})
		w.rounds(w.Watcher)
		fault.Remove()

		defer w.begin("long", "out")()
		w.commit("late", "orders", 8)
		w.rounds(w.Watcher)
		p := w.newestPoint()
		if logs := logsOf(p, "orders"); logs[0].End == clusterstate.UnknownEnd {
			w.t.Errorf("the logs are %v", logs)
		}
		i := slices.IndexFunc(p.State.Groups, func(g clusterstate.Group) bool { return g.Name == "late" })
		if i < 0 || p.State.Groups[i].Offsets[0].Offset != 0 {
			w.t.Errorf("the groups are %+v", p.State.Groups)
		}
	})
}

// Other mounts may back up a topic that the writer excludes.
func TestPointHasTheEndsOfExcludedTopics(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create("untiered", "-1")
		w.produce(w.producer, "untiered")
		w.rounds(w.Watcher)
		if logs := logsOf(w.newestPoint(), "untiered"); len(logs) != 2 || logs[1].End != 1 {
			w.t.Errorf("logs %v", logs)
		}
		if s := w.newestPoint().State; !s.TopicNamed("untiered").Untiered || s.TopicNamed("orders").Untiered || s.Interval != interval {
			w.t.Errorf("the state is %+v", s)
		}
	})
}

// A topic that step 3 cannot describe must not look as if it was created later.
func TestPointRecordsUndescribedTopics(t *testing.T) {
	d := &draft{state: &clusterstate.State{}, topics: listing{errors: map[string]error{"out": kerr.LeaderNotAvailable}}}
	if s := d.pointState(); s.Failure(clusterstate.PartTopics) == nil || d.state.Failures != nil {
		t.Errorf("the point has %+v, and the state %+v", s, d.state)
	}
}

func TestSuspendedWriterReportsNoDelay(t *testing.T) {
	inWorld(t, func(w *world) {
		defer w.begin("open", "orders")()
		w.rounds(w.Watcher)
		before := w.Status()
		w.suspended = true
		w.rounds(w.Watcher)
		if s := w.Status(); before.Delay == "" || s.Delay != "" || !s.Delayed.IsZero() {
			w.t.Errorf("status %+v, then %+v", before, s)
		}
	})
}

func TestLongestKeepDeletedApplies(t *testing.T) {
	inWorld(t, func(w *world) {
		id := w.next().Topics[0].ID
		w.opt.Backup.KeepDeleted = 0
		other := w.mount("f")
		w.rounds(w.Watcher, other)
		w.do(w.kafka.DeleteTopic("orders"))
		w.rounds(w.Watcher, other)
		s, err := clusterstate.Load(w.t.Context(), bucket.Plain(w.store), "", []string{"v", "f"}, "c")
		w.do(err)
		w.checkOrders(s, id, true)
		if s := w.Status(); s.Writer != "f" {
			w.t.Errorf("status %+v", s)
		}
	})
}

// Ten mounts write points. Those that stay for a deleted topic still span several intervals.
func TestPointsBeforeADeletion(t *testing.T) {
	deleted := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	var points []clusterstate.StoredPoint
	for i := range 100 {
		points = append(points, clusterstate.StoredPoint{Ended: deleted.Add(time.Duration(i-100) * interval / 10)})
	}
	pinned := beforeDeletions(points, &clusterstate.State{Topics: []clusterstate.Topic{{Deleted: deleted}}}, interval)
	if len(pinned) != pointsPerDeletion || !pinned[99] || !pinned[49] {
		t.Errorf("got %v", pinned)
	}
}

func TestPartitionWithoutLeader(t *testing.T) {
	inWorld(t, func(w *world) {
		w.produce(w.producer, "orders")
		w.kafka.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.ListOffsets}, Topic: "orders", Partitions: []int32{0}, Err: kerr.LeaderNotAvailable, Count: -1})
		follower := w.mount("f")
		w.rounds(w.Watcher, follower)
		logs := logsOf(w.newestPoint(), "orders")
		if s := follower.Status(); logs[0].End != clusterstate.UnknownEnd || logs[1].End != 1 || !strings.Contains(s.Delay, "orders-0") || s.Writer != "v" {
			w.t.Errorf("logs %v, status %+v", logs, s)
		}
	})
}

func TestOneMountReads(t *testing.T) { inWorld(t, countRequests) }

// countRequests runs three mounts while a group commits in each interval. Without recovery points,
// each of them would send one PUT per interval.
func countRequests(w *world) {
	const intervals = 4
	w.create("elsewhere", "1")
	mounts := []*Watcher{w.Watcher, w.mount("f"), w.mount("g")}
	w.rounds(mounts...)
	var reads atomic.Int64
	w.kafka.ControlKey(kmsg.DescribeClientQuotas.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		reads.Add(1)
		return nil, nil, false
	})
	puts := make([]int, len(mounts))
	for i := range int64(intervals) {
		w.commit("billing", "orders", 8+i)
		time.Sleep(interval)
		for n, m := range mounts {
			before := w.store.Count("put")
			m.round(w.t.Context())
			puts[n] += w.store.Count("put") - before
		}
	}
	if !slices.Equal(puts, []int{3 * intervals, 0, 0}) || reads.Load() != intervals || len(w.points()) != intervals+1 {
		w.t.Errorf("PUTs by mount: %v; %d reads of the state; %d points", puts, reads.Load(), len(w.points()))
	}
	latest, s, writer := mounts[1].Latest(), mounts[1].Status(), w.Status()
	if len(latest.Topics) != 1 || latest.TopicNamed("orders").Effective == nil || s.Topics != writer.Topics || s.Saved != writer.Saved || s.Point != writer.Point {
		w.t.Errorf("a follower has %+v and the status %+v", latest, s)
	}
}

// A follower steps in, and continues the writer's state although it never saw the deleted topic.
func TestFollowerStepsIn(t *testing.T) {
	inWorld(t, func(w *world) {
		id := w.next().Topics[0].ID
		w.create("kept", "1")
		w.rounds(w.Watcher)
		w.do(w.kafka.DeleteTopic("orders"))
		f, g := w.mount("f"), w.mount("g")
		w.rounds(w.Watcher, f, g)
		written := len(w.points())
		w.do(w.store.Delete(w.t.Context(), bucket.ClusterStateKey("", "v")))
		for range 3 {
			w.rounds(f, g)
		}
		w.rounds(w.Watcher)
		if n := len(w.points()) - written; n != 2 || g.Status().Writer != "f" || w.Status().Writer != "f" {
			w.t.Errorf("%d new points, status %+v", n, g.Status())
		}
		load := func() *clusterstate.State {
			s, err := clusterstate.Load(w.t.Context(), bucket.Plain(w.store), "", []string{"f", "g"}, "c")
			w.do(err)
			return s
		}
		w.checkOrders(load(), id, true)
		for range keepDeleted/interval + clusterstate.RefreshIntervals {
			w.rounds(f, g)
		}
		if s := load(); s.Topic(id) != nil || len(w.points()) > 55 {
			w.t.Errorf("after keep_deleted: %d points and %+v", len(w.points()), s)
		}
	})
}

// A writer that can read only a part of the state, or cannot store points, gives way.
func TestWriterGivesWay(t *testing.T) {
	for name, fail := range map[string]func(*world) (repair func()){
		"groups": func(w *world) func() {
			return w.kafka.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.OffsetFetch}, Err: kerr.GroupAuthorizationFailed, Count: -1}).Remove
		},
		"store": func(w *world) func() {
			w.store.SetHook(func(_ context.Context, op, key string) error {
				return map[bool]error{true: objstore.ErrAuth}[op == "put" && strings.Contains(key, "Z-")]
			})
			return func() { w.store.SetHook(nil) }
		},
	} {
		inWorld(t, func(w *world) {
			other := w.mount("f")
			w.rounds(w.Watcher, other)
			for range 2 {
				repair := fail(w)
				w.rounds(w.Watcher)
				repair()
				if w.Status().Err == nil {
					w.t.Errorf("%s: status %+v", name, w.Status())
				}
				other.round(w.t.Context())
			}
			w.rounds(w.Watcher)
			if s := w.Status(); s.Writer != "f" || s.Err != nil {
				w.t.Errorf("%s: status %+v", name, s)
			}
		})
	}
}

func TestCloneWritesNoPoints(t *testing.T) {
	inWorld(t, func(w *world) {
		clone := w.mount("clone")
		w.rounds(clone)
		_, err := clusterstate.ReadLease(w.t.Context(), bucket.Plain(w.store), "", "c")
		w.rounds(w.Watcher, clone)
		if s := clone.Status(); !errors.Is(err, objstore.ErrNotFound) || len(w.points()) != 1 || s.Writer != "" || s.Saved.IsZero() {
			w.t.Errorf("lease: %v; points %v; status %+v", err, w.points(), s)
		}
	})
}

// Points are written at random intervals for ten days. However long ago the backup stopped, a point
// from shortly before that remains.
func TestExpiry(t *testing.T) {
	random := seedtest.Rand(t)
	now := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	state := &clusterstate.State{OffsetsTopic: "o"}
	lost := clusterstate.StoredPoint{Info: objstore.Info{Key: "lost"}, Ended: now, Series: 1}
	kept := []clusterstate.StoredPoint{lost}
	var written []time.Time
	for i := range 10 * 24 * 60 {
		now = now.Add(interval/2 + time.Duration(random.Int64N(int64(interval))))
		written = append(written, now)
		kept = append(kept, clusterstate.StoredPoint{Info: objstore.Info{Key: fmt.Sprint(i)}, Ended: now, Series: state.Series()})
		if random.IntN(500) == 0 {
			state.Topics = append(state.Topics, clusterstate.Topic{Deleted: now.Add(time.Second)})
		}
		keys := expired(kept, state, now, interval, 0, minMaxAge)
		kept = slices.DeleteFunc(kept, func(p clusterstate.StoredPoint) bool { return slices.Contains(keys, p.Key) })
		if limit := 110 + pointsPerDeletion*min(keptDeletions, len(state.Topics)); len(kept) > limit {
			t.Fatalf("%d points at step %d", len(kept), i)
		}
	}
	newestUntil := func(until time.Time) time.Time {
		return kept[slices.IndexFunc(kept, func(p clusterstate.StoredPoint) bool { return p.Ended.After(until) })-1].Ended
	}
	for _, at := range written[:len(written)-1] {
		if age := now.Sub(at); age < 6*24*time.Hour && at.Sub(newestUntil(at)) > age/(pointsPerDoubling-1) {
			t.Fatalf("the point of %s ago is replaced by one of %s ago", age, now.Sub(newestUntil(at)))
		}
	}
	for _, topic := range state.Topics[max(0, len(state.Topics)-keptDeletions):] {
		if topic.Deleted.Before(now) && topic.Deleted.Sub(newestUntil(topic.Deleted)) != time.Second {
			t.Errorf("the last point before the deletion at %s is gone", topic.Deleted)
		}
	}
	state.Topics = nil
	if n := len(expired(kept, state, now.Add(2*minMaxAge), interval, 0, minMaxAge)); kept[0].Key != lost.Key || n != len(kept)-1-recentPoints {
		t.Errorf("%d of %d points expire in the end; the oldest is %+v", n, len(kept), kept[0])
	}
}
