package realign

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/catalog/overview"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/status"
)

// These are the segment boundaries of a leader, and of a follower that has diverged.
var (
	keptBounds  = []uint64{0, 4, 8, 12}
	otherBounds = []uint64{0, 2, 6, 10, 14}
)

// tick is how long a broker of a world takes for each of these steps: to create or delete a
// directory, to catch up, and to store its manifests.
const tick = 170 * time.Millisecond

// A world is a store and a [Cluster] with the topic t. It fails the test at any unsafe assignment.
type world struct {
	*catalogtest.Bucket
	t *testing.T

	mu          sync.Mutex // guards the fields below
	brokers     map[int32]*broker
	partitions  map[string]*partition
	originals   map[string][]int32
	assignments []string
	minInSync   int
	advanced    time.Time
	// before is called before each request to Kafka, and before each write of the command.
	before func() error
}

type broker struct {
	*catalogtest.Replica
	settings
	dirs                            map[string]*directory
	rack                            string
	down, copies, cordoned, changed bool
	bounds                          []uint64 // of a new replica
}

func inWorld(t *testing.T, brokers int32, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{
			Bucket: catalogtest.New(t), t: t, minInSync: 2, advanced: time.Now(), before: func() error { return nil },
			brokers: map[int32]*broker{}, partitions: map[string]*partition{}, originals: map[string][]int32{},
		}
		for id := int32(1); id <= brokers; id++ {
			b := &broker{Replica: w.Replica(fmt.Sprint("v", id), int(id), 0), dirs: map[string]*directory{}, bounds: keptBounds}
			b.values = map[string]string{"segment.bytes": "1000000"}
			w.brokers[id] = b
			w.publish(id, func(*summary.Summary) {})
		}
		test(w)
	})
}

func (w *world) do(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) publish(id int32, change func(*summary.Summary)) {
	b := w.brokers[id]
	s := &summary.Summary{
		VolumeID: b.Owner.Volume, Epoch: b.Owner.Epoch, AutoSeedSeconds: 10,
		StoragePrice: 1 << 30, Cost: &status.Cost{Currency: "USD"},
	}
	change(s)
	w.do(summary.Write(w.t.Context(), bucket.Plain(w.Store), catalogtest.Prefix, b.Name, s))
}

// create adds the next partition.
func (w *world) create(replicas []int32, leader int32, diverged ...int32) {
	p := &partition{topic: "t", topicID: catalogtest.TopicID, number: int32(len(w.partitions)), leader: leader, replicas: replicas, isr: replicas}
	w.partitions[p.name()] = p
	w.originals[p.name()] = replicas
	for _, id := range replicas {
		bounds := keptBounds
		if slices.Contains(diverged, id) {
			bounds = otherBounds
		}
		w.brokers[id].dirs[p.name()] = &directory{exists: true, size: 1 << 20}
		w.brokers[id].upload(p.name(), bounds)
		w.brokers[id].PutManifests()
	}
}

func (b *broker) upload(name string, bounds []uint64) {
	b.Log(name).Upload(bounds...).Snapshot = catalogtest.EmptySnapshot()
}

func (w *world) stop(id int32) {
	w.brokers[id].down = true
	for _, p := range w.partitions {
		p.isr = without(p.isr, id)
		if p.leader == id {
			p.leader = p.isr[0]
		}
	}
}

// advance lets the brokers take the steps that are due.
func (w *world) advance() {
	for ; time.Since(w.advanced) >= tick; w.advanced = w.advanced.Add(tick) {
		for id, b := range w.brokers {
			if b.changed {
				b.PutManifests()
				b.changed = false
			}
			for name, p := range w.partitions {
				switch dir := b.dirs[name]; {
				case b.down:
				case !slices.Contains(p.replicas, id): // the old manifest stays, as it does for an interval
					delete(b.dirs, name)
					delete(b.Logs, name)
				case dir == nil:
					b.dirs[name] = &directory{exists: true, size: map[bool]int64{false: 1 << 20}[b.copies]}
				case !slices.Contains(p.isr, id) && !b.copies:
					p.isr = append(slices.Clone(p.isr), id)
					p.adding = without(p.adding, id)
					if b.Logs[name] == nil {
						b.upload(name, b.bounds)
					}
					b.changed = true
				}
			}
		}
	}
}

// serve runs a request to a broker.
func (w *world) serve(ctx context.Context, id int32, respond func()) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.advance()
	if err := errors.Join(w.before(), ctx.Err()); err != nil {
		return err
	}
	if id != anyBroker && w.brokers[id].down {
		return errors.New("connection refused")
	}
	respond()
	return nil
}

func (w *world) describe(ctx context.Context, id int32, _ string) (*metadata, error) {
	m := &metadata{catalogtest.Cluster, map[string]*partition{}}
	return m, w.serve(ctx, id, func() {
		racks := map[int32]string{}
		for id, b := range w.brokers {
			if !b.down {
				racks[id] = b.rack
			}
		}
		for name, p := range w.partitions {
			m.partitions[name] = new(*p)
			m.partitions[name].racks = racks
		}
	})
}

func (w *world) settings(ctx context.Context, id int32, _ string) (s settings, err error) {
	err = w.serve(ctx, id, func() {
		s = settings{maps.Clone(w.brokers[id].values), w.brokers[id].before39}
		s.values["min.insync.replicas"] = fmt.Sprint(w.minInSync)
	})
	return s, err
}

func (w *world) directory(ctx context.Context, id int32, p *partition) (d directory, err error) {
	err = w.serve(ctx, id, func() {
		if dir := w.brokers[id].dirs[p.name()]; dir != nil {
			d = *dir
		}
		d.acceptsNew = !w.brokers[id].cordoned
	})
	return d, err
}

// assign judges an assignment by what the command has seen last, because Kafka has no conditional one.
func (w *world) assign(ctx context.Context, seen *partition, replicas []int32) error {
	var rejected error
	err := w.serve(ctx, anyBroker, func() {
		if slices.ContainsFunc(replicas, func(id int32) bool { return w.brokers[id].cordoned }) {
			rejected = kerr.InvalidReplicaAssignment
			return
		}
		p := w.partitions[seen.name()]
		w.assignments = append(w.assignments, fmt.Sprint(replicas))
		if replicas == nil {
			replicas = without(p.replicas, p.adding...)
		} else if seen.moving() {
			w.t.Errorf("%v interrupts a reassignment", replicas)
		}
		removed := without(p.replicas, replicas...)
		if left := without(seen.isr, removed...); len(left) < min(len(seen.isr), w.minInSync) {
			w.t.Errorf("%v leaves only %v in sync", replicas, left)
		}
		if len(w.objects("/intent-")) == 0 {
			w.t.Errorf("%v is assigned without an intent", replicas)
		}
		p.adding = without(replicas, p.replicas...)
		p.replicas = replicas
		p.isr = without(p.isr, removed...)
		if slices.Contains(removed, p.leader) {
			p.leader = p.isr[0]
		}
	})
	return errors.Join(err, rejected)
}

// Put and Delete are those of the command.
func (w *world) Put(ctx context.Context, key string, body objstore.Body, o objstore.PutOptions) (objstore.PutResult, error) {
	if err := w.serve(ctx, anyBroker, func() {}); err != nil {
		return objstore.PutResult{}, err
	}
	return w.Store.Put(ctx, key, body, o)
}

func (w *world) Delete(ctx context.Context, keys ...string) error {
	if err := w.serve(ctx, anyBroker, func() {}); err != nil {
		return err
	}
	return w.Store.Delete(ctx, keys...)
}

func (w *world) objects(part string) []string {
	return slices.DeleteFunc(w.Keys(), func(key string) bool { return !strings.Contains(key, part) })
}

func (w *world) options() Options {
	return Options{
		Options: catalog.Options{Store: bucket.Plain(w), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix},
		Kafka:   w, Progress: func(_, _ int64) {}, Step: func(string) {},
	}
}

func (w *world) run() error {
	_, err := Run(w.t.Context(), w.options())
	return err
}

// after calls do once, before the first request that follows the nth assignment.
func (w *world) after(n int, do func()) {
	once := sync.OnceFunc(do)
	w.before = func() error {
		if len(w.assignments) >= n {
			once()
		}
		return nil
	}
}

// reported reports whether `tierfs status --from` names t-0 as unfinished.
func (w *world) reported() bool {
	r, err := overview.Read(w.t.Context(), bucket.Plain(w.Store), catalogtest.Prefix)
	w.do(err)
	return slices.ContainsFunc(r.Clusters[0].Problems, func(p overview.Problem) bool {
		return p.Code == "realign-unfinished" && strings.Contains(p.Problem.Problem, fmt.Sprint("t-0 had ", w.originals["t-0"]))
	})
}

func (w *world) wantAssignments(want string) {
	w.t.Helper()
	if got := strings.Join(w.assignments, " "); got != want {
		w.t.Errorf("the assignments are %s; want %s", got, want)
	}
}

// finish runs the command without a fault, and checks the result.
func (w *world) finish() {
	w.t.Helper()
	w.before = func() error { return nil }
	time.Sleep(5 * tick)
	w.do(w.run())
	w.wantAligned()
}

func (w *world) wantAligned() {
	w.t.Helper()
	for name, p := range w.partitions {
		if !slices.Equal(p.replicas, w.originals[name]) || checkStable(p) != nil {
			w.t.Fatalf("%s ends as %+v after %v", name, p, w.assignments)
		}
		for _, id := range p.replicas {
			if w.brokers[id].Logs[name].Markers[1].Start != keptBounds[1] {
				w.t.Errorf("%s still differs on broker %d after %v", name, id, w.assignments)
			}
		}
	}
	if left := w.objects(bucket.RealignDir); len(left) > 0 {
		w.t.Errorf("%v are left", left)
	}
}
