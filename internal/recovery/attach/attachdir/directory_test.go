//go:build system

package attachdir

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
	"github.com/tierfs/tierfs/internal/volume"
)

// newSource returns a broker of the cluster "old" that has published a log as old-0.
func newSource(t *testing.T, private bool, h modelLog, sealed int, start uint64) *broker {
	t.Helper()
	b := (&broker{store: sim.New(sim.Options{}), name: "src", cluster: "old", node: 1, private: private}).format(t)
	b.writeLog("old-0", h, sealed, start)
	b.start().publish()
	b.writeTail("old-0", h, sealed, start)
	return b
}

func fixedLog() modelLog { return randomLog(rand.New(rand.NewPCG(1, 2)), 3*perFile+4, false) }

// attachedAs returns the log that a plan must make of the selected batches.
func attachedAs(t *testing.T, plan *attachplan.Plan, selected modelLog) modelLog {
	t.Helper()
	p, want := plan.Topics[0].Partitions[0], slices.Clone(selected)
	for i, a := range p.Aborts {
		offset := uint64(p.End) + uint64(i)
		want = append(want, batch{
			kind: abort, first: offset, last: offset, producer: a.ProducerID, producerEpoch: 2, coordinator: max(a.CoordinatorEpoch, 0), time: plan.Created.UnixMilli(),
		})
	}
	if open := want.open(); len(open) > 0 {
		t.Fatalf("the plan leaves transactions open: %v", open)
	}
	return want.shifted(plan.Shift)
}

// verify compares the directory of a plan's first partition with the log that it must have.
func (b *broker) verify(plan *attachplan.Plan, want modelLog) {
	t := b.t
	t.Helper()
	name, p := plan.Topics[0].Dir(0), plan.Topics[0].Partitions[0]
	if !bytes.Equal(b.served(name), want.encode(0)) {
		t.Fatalf("volume %s serves other bytes than those of offsets %d to %d", b.name, p.Start, p.End)
	}
	segments, first := b.partition(name).Segments(), uint64(p.Start)
	if len(want) > 0 {
		first = min(first, want[0].first)
	}
	if active := segments[len(segments)-1]; segments[0].Start != first || active.Start != uint64(p.AttachedEnd()) || len(b.read(name+"/"+active.Name())) > 0 {
		t.Errorf("the segments begin at %d and %d, not at %d and %d", segments[0].Start, active.Start, first, p.AttachedEnd())
	}
	seen := want.readCommitted(func(offset uint64) (entries []byte) {
		for _, s := range segments {
			if s.Next > offset {
				entries = append(entries, b.read(name+"/"+segment.FormatBaseOffset(s.Start)+".txnindex")...)
			}
		}
		return entries
	})
	if !slices.Equal(seen, want.committed()) {
		t.Errorf("a consumer sees the batches %v, not %v", seen, want.committed())
	}
	snapshots, _ := filepath.Glob(filepath.Join(b.dir, name, "*.snapshot"))
	if len(snapshots) != 1 || !bytes.Equal(b.read(name+"/"+segment.FormatBaseOffset(uint64(p.AttachedEnd()))+".snapshot"), modelLog{}.snapshot()) {
		t.Errorf("producer snapshots: %v", snapshots)
	}
	for _, suffix := range []string{"*.index", "*.timeindex"} {
		if indexes, _ := filepath.Glob(filepath.Join(b.dir, name, suffix)); len(indexes) != len(segments) {
			t.Errorf("%d segments have the indexes %v", len(segments), indexes)
		}
	}
	if got := string(b.read(name + "/leader-epoch-checkpoint")); got != fmt.Sprintf("0\n1\n0 %d\n", p.Start) || b.read(name+"/partition.metadata") != nil {
		t.Errorf("leader epochs %q, topic id %q", got, b.read(name+"/partition.metadata"))
	}
}

// Any range of any log is attached with exactly the expected bytes, from shared and private
// objects and from another bucket. The attached topic is tiered, and can be attached again.
func TestRandomRanges(t *testing.T) {
	for seed := range uint64(24) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			sealed := r.IntN(5) * perFile
			h := randomLog(r, sealed+1+r.IntN(6), seed%6 == 5)
			if seed%6 == 5 { // only segments, because the test's tails are not those of a compacted log
				sealed += perFile
				h = randomLog(r, sealed, true)
			}
			start, until, limit := uint64(0), time.Time{}, int64(math.MaxInt64)
			if r.IntN(2) == 0 {
				start = r.Uint64N(h.next() + 1)
			}
			if r.IntN(2) == 0 {
				limit = h[r.IntN(len(h))].time
				until = time.UnixMilli(limit)
			}
			src := newSource(t, seed%4 == 1, h, sealed, start)
			plan, resolved := src.plan("old", oldTopicID, "fresh", until)
			selected := h.within(start, limit)
			if resolved.Start != start || (len(selected) > 0 && resolved.First != min(start, selected[0].first)) {
				t.Fatalf("resolved %+v for the log start %d", resolved, start)
			}
			want := attachedAs(t, plan, selected)
			target := &broker{store: src.store, name: "a", cluster: "fresh", node: 1, private: seed%5 == 1}
			if seed%4 == 2 {
				target.store, target.from = sim.New(sim.Options{}), src.store
			}
			target.format(t).start().prepare(plan)
			target.verify(plan, want)

			target.createTopic("new-0")
			target.publish()
			target.verifySourceEnd("new-0", plan.Topics[0].Partitions[0].End)
			again, _ := target.plan("new", newTopicID, "third", time.Time{})
			again.Shift = 0x0101
			third := (&broker{store: target.store, name: "b", cluster: "third", node: 1}).format(t).start()
			third.prepare(again)
			third.verify(again, attachedAs(t, again, want))
		})
	}
}

// verifySourceEnd checks what a partition's manifest tells gc about its attached segments, if it has any.
func (b *broker) verifySourceEnd(name string, want int64) {
	b.t.Helper()
	m, err := b.partition(name).Manifest()
	if err != nil {
		b.t.Fatal(err)
	}
	if m == nil {
		return
	}
	for _, reg := range m.Registry {
		if reg.Shift != 0 && reg.SourceEnd != uint64(want) {
			b.t.Errorf("the manifest has the source's end %d, not %d", reg.SourceEnd, want)
		}
	}
}

// Only the first batch of a partition is fetched, for the broker's lookup of the log start. The
// source's own keys never change.
func TestRequests(t *testing.T) {
	h := fixedLog()
	src := newSource(t, false, h, 3*perFile, 0)
	target := (&broker{store: src.store, name: "a", cluster: "fresh", node: 1}).format(t).start()
	src.store.SetHook(func(_ context.Context, op, key string) error {
		fetched := op == "get" && strings.HasSuffix(key, ".log") && !strings.Contains(key, segment.FormatBaseOffset(0))
		changed := (op == "put" || op == "delete") && !strings.HasPrefix(key, "p/a/") && !strings.HasSuffix(key, ".ref") && key != "p/_shared/old/members/p/a"
		if fetched || changed {
			t.Errorf("%s %s", op, key)
		}
		return nil
	})
	plan, r := src.plan("old", oldTopicID, "fresh", time.Time{})
	if want := int64(len(h[:3*perFile].encode(0))); r.Segments != 3 || r.Shared != want || r.Private != 0 || len(r.Aborts) != len(h.open()) || len(r.Aborts) == 0 {
		t.Errorf("resolved %+v", r)
	}
	target.prepare(plan)

	src.store.SetHook(func(_ context.Context, op, key string) error {
		t.Errorf("the lookup of the log start needs the store: %s %s", op, key)
		return nil
	})
	from := target.partition("new-0").Segments()[0].File.ReadLocation()
	defer from.Release()
	header := make([]byte, 61)
	if _, err := from.ReadAt(t.Context(), header, 0); err != nil || !bytes.HasPrefix(h.shifted(plan.Shift).encode(0), header) {
		t.Errorf("the first header is %x: %v", header, err)
	}
	src.store.SetHook(nil)
}

// Replicas that are built before and after a running source has moved on have the same batches.
func TestSourceMovesOn(t *testing.T) {
	h := randomLog(rand.New(rand.NewPCG(3, 4)), 5*perFile, false)
	src := newSource(t, false, h[:2*perFile+3], 2*perFile, 0)
	plan, _ := src.plan("old", oldTopicID, "fresh", time.Time{})
	want := attachedAs(t, plan, h[:2*perFile+3])
	replica := func(name string, node int32) *broker {
		return (&broker{store: src.store, name: name, cluster: "fresh", node: node}).format(t).start()
	}
	early := replica("a", 1)
	early.prepare(plan)

	start := h[:perFile].next()
	for _, suffix := range []string{".log", ".index", ".timeindex", ".txnindex", ".snapshot"} {
		d := src.openDir("old-0")
		name := segment.FormatBaseOffset(0) + suffix
		must(t, src.v.Namespace.Rename(d, name, d, name+".deleted", 0))
		must(t, src.v.Namespace.Unlink(d, name+".deleted"))
	}
	src.unmount()
	src.writeLog("old-0", h, 4*perFile, start)
	src.start().publish()
	src.writeTail("old-0", h, 4*perFile, start)

	late := replica("b", 2)
	late.prepare(plan)
	src.collect()
	early.verify(plan, want)
	late.verify(plan, want)

	early.deleteReplica("new-0")
	late.deleteReplica("new-0")
	early.collect()
	late.collect()
	if why := late.refusal(plan); !strings.Contains(why, "generate a new plan") || late.has("new-0") {
		t.Errorf("without the first segment: %s", why)
	}
}

// Replicas share one copy of each object of another bucket, and that bucket is only read.
func TestCopiesOnce(t *testing.T) {
	h := fixedLog()
	src := newSource(t, false, h, 3*perFile, 0)
	plan, _ := src.plan("old", oldTopicID, "fresh", time.Time{})
	changes, store := src.store.Count("put")+src.store.Count("delete"), sim.New(sim.Options{})
	var replicas []*broker
	for node := range int32(2) {
		b := (&broker{store: store, from: src.store, name: fmt.Sprint("v", node), cluster: "fresh", node: node + 1}).format(t).start()
		b.prepare(plan)
		replicas = append(replicas, b)
	}
	if logs, refs := keys(store, ".log"), keys(store, ".ref"); len(logs) != 3 || len(refs) != 6 || len(keys(store, "_shared/old")) > 0 {
		t.Errorf("the store has %v", store.Keys())
	}
	if src.store.Count("put")+src.store.Count("delete") != changes {
		t.Error("the source bucket has changed")
	}
	must(t, src.store.Delete(t.Context(), src.store.Keys()...))
	for _, b := range replicas {
		b.verify(plan, attachedAs(t, plan, h))
	}
}

// A damaged object is neither copied nor made a local segment, and the failure leaves nothing.
func TestDamagedSource(t *testing.T) {
	for name, start := range map[string]uint64{"copied": 0, "at the log start": 4} {
		t.Run(name, func(t *testing.T) {
			src := newSource(t, true, fixedLog(), 3*perFile, start)
			plan, _ := src.plan("old", oldTopicID, "fresh", time.Time{})
			src.store.Corrupt(keys(src.store, segment.FormatBaseOffset(0), ".log")[0], func(b []byte) []byte {
				b[15] ^= 1 // in the leader epoch, which no CRC covers
				return b
			})
			target := (&broker{store: src.store, name: "a", cluster: "fresh", node: 1}).format(t).start()
			if why := target.refusal(plan); !strings.Contains(why, "offsets") || target.has("new-0") {
				t.Errorf("refused: %s", why)
			}
			if copied := keys(src.store, "_shared/fresh", segment.FormatBaseOffset(0), ".log"); len(copied) > 0 {
				t.Errorf("copied: %v", copied)
			}
			target.collect()
			if left := slices.Concat(keys(src.store, "_shared/", ".log"), keys(src.store, ".ref")); len(left) > 0 {
				t.Errorf("left: %v", left)
			}
		})
	}
}

// A referenced object whose first batch is damaged counts as unusable, so the log is built without it.
func TestDamagedFirstBatch(t *testing.T) {
	src := newSource(t, false, fixedLog(), 3*perFile, 0)
	plan, _ := src.plan("old", oldTopicID, "fresh", time.Time{})
	src.store.Corrupt(keys(src.store, segment.FormatBaseOffset(0), ".log")[0], func(b []byte) []byte {
		b[30] ^= 1
		return b
	})
	target := (&broker{store: src.store, name: "a", cluster: "fresh", node: 1}).format(t).start()
	if why := target.refusal(plan); !strings.Contains(why, "offsets 0 to") || target.has("new-0") {
		t.Errorf("refused: %s", why)
	}
}

// A plan that does not fit the log is refused.
func TestEditedPlan(t *testing.T) {
	h := fixedLog()
	src := newSource(t, false, h, 3*perFile, 0)
	target := (&broker{store: src.store, name: "a", cluster: "fresh", node: 1}).format(t).start()
	wide := h[slices.IndexFunc(h, func(b batch) bool { return b.last > b.first })]
	for want, edit := range map[string]func(p *attachplan.Partition){
		"does not abort": func(p *attachplan.Partition) { p.Aborts = nil },
		"inside a batch": func(p *attachplan.Partition) { p.End = int64(wide.last) },
		"has no records": func(p *attachplan.Partition) { p.End++ },
	} {
		plan, _ := src.plan("old", oldTopicID, "fresh", time.Time{})
		edit(&plan.Topics[0].Partitions[0])
		if why := target.refusal(plan); !strings.Contains(why, want) || target.has("new-0") {
			t.Errorf("want %q: %s", want, why)
		}
	}
}

// An attached partition is in no manifest, and has no uploads, until it has a topic id. A broker
// that crashes before its next checkpoint recovers nothing below the attached end.
func TestFirstUse(t *testing.T) {
	src := newSource(t, false, fixedLog(), 3*perFile, 4)
	plan, _ := src.plan("old", oldTopicID, "fresh", time.Time{})
	b := (&broker{store: src.store, name: "a", cluster: "fresh", node: 1}).format(t).start()
	b.prepare(plan)
	b.openFile("new-0", b.partition("new-0").Segments()[0].Name()).Release()
	for _, when := range []string{"at first", "after a remount"} {
		b.publish()
		m, _, err := b.v.Manifest()
		if err != nil || len(m.Partitions)+len(m.Logs) > 0 || len(keys(b.store, "p/a/.tierfs/manifest-"))+len(keys(b.store, "_shared/fresh/new-0")) > 0 {
			t.Errorf("%s the volume has announced %+v: %v", when, m, err)
		}
		b.start()
	}
	if got, want := string(b.read("recovery-point-offset-checkpoint")), fmt.Sprintf("0\n1\nnew 0 %d\n", plan.Topics[0].Partitions[0].AttachedEnd()); got != want {
		t.Errorf("the recovery points are %q, not %q", got, want)
	}
	b.createTopic("new-0")
	b.publish()
	local := slices.DeleteFunc(b.partition("new-0").Segments(), func(s volume.Segment) bool { return s.State != volume.Uploaded })
	if uploads := keys(b.store, "_shared/fresh/new-0", ".log"); len(uploads) != 3 || len(local) != 3 {
		t.Errorf("the first segment, the tail and the abort markers are uploaded as %v", uploads)
	}
}
