package disaster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/recovery/attach/attachdir"
	"github.com/tierfs/tierfs/internal/testutil/bubble"
)

// tables are the replicas of a compacted partition with backup.history. The first one is the leader.
// Each cleans its log at other times.
type tables []*table

func runCompactedSeed(t *testing.T, ids *bubble.IDs, seed uint64) *world {
	return runWorld(t, ids, seed, func(w *world) {
		useHistory(w)
		newTables(w).run()
	})
}

func newTables(w *world) (all tables) {
	w.rollAfter = 2 + w.random.IntN(3)
	compacts, shares := w.chance(50), w.chance(60)
	for i := range 1 + w.random.IntN(2) {
		b := &broker{w: w, name: fmt.Sprint("k", i+1), node: i + 1, prefix: w.prefix, shares: shares, compacts: compacts}
		w.note("add %s (shares: %t, compacts: %t)", b.name, shares, compacts)
		w.brokers = append(w.brokers, b)
		b.newDisk()
		b.start()
	}
	p := w.createTopic("a-0")
	p.assigned = slices.Clone(w.brokers)
	p.compacted = compacts
	w.wait(70 * time.Second)
	keys, markers := map[uint64]int{}, map[uint64]*batch{}
	for _, b := range w.brokers {
		all = append(all, &table{world: w, replica: b.replicas[p.name], keys: keys, markers: markers})
	}
	return all
}

func (all tables) run() {
	leader := all[0]
	w := leader.world
	events := []event{
		{8, leader.produceAndEnd}, {7, w.waitAny}, {6, all.cleanAny}, {4, leader.attachPast},
		{1, func() { w.wait(min(w.period, time.Hour) / 2) }},
	}
	optional := []event{{1, w.applyRetention}, {1, w.deleteRecords}, {1, w.partBoundaries}, {1, all.restartAny}}
	events = append(events, filter(optional, func(event) bool { return w.chance(35) })...)
	for range 15 + w.random.IntN(20) {
		w.apply(events)
	}
	w.apply([]event{{1, w.waitAny}})
	for range 4 {
		w.apply([]event{{1, leader.attachPast}})
	}
	if w.period < 30*time.Minute && w.chance(30) {
		w.apply([]event{{1, func() { w.outlive(2 * w.period) }}})
	}
}

// produceAndEnd produces records, and ends most transactions.
func (t *table) produceAndEnd() {
	t.produceKeys()
	for _, producer := range slices.Sorted(maps.Keys(t.tip.open)) {
		if t.chance(70) {
			t.add(pick(t.world, []batchKind{commitMarker, commitMarker, abortMarker}), producer)
		}
	}
}

// cleanAny runs the cleaner of one replica. If the topic was not compacted, that follows a change of
// cleanup.policy, which the mounts have not seen.
func (all tables) cleanAny() {
	t := pick(all[0].world, all)
	if t.tip == nil {
		return
	}
	t.partition.compacted = true
	t.clean(func() {
		t.waitAny()
		all[0].inPass = true
		all[0].attachPast()
		all[0].inPass = false
	})
}

func (all tables) restartAny() {
	t := pick(all[0].world, all)
	t.world.stop(t.broker)
	t.broker.start()
}

// attachPast attaches the past of the table. Each key must have the value that it had, and a topic that
// was not compacted then must have all its records.
func (t *table) attachPast() {
	p := t.partition
	r := t.newPastAttach(p)
	if r == nil || t.t.Failed() {
		return
	}
	r.acceptLoss = false
	t.settle()
	r.run(t.world)
	defer func() {
		if t.t.Failed() && *verbose {
			t.t.Log(t.bucket.ledger())
		}
	}()
	t.judgeChoice(r)
	if r.log == nil {
		return
	}
	start, end := uint64(r.planned.Start), uint64(r.planned.End)
	batches := filter(r.log.batches(), func(b *batch) bool { return b.base >= start })
	if r.point != nil {
		l := r.point.logs[p]
		if end != l.tip.end() || start > l.start || (start < l.start && !r.includeRemoved) {
			t.fault(wrongRecords, "%s has %s, and the log was [%d,%d)", r, r.log, l.start, l.tip.end())
		}
		if !l.compacted && !slices.Equal(filter(batches, func(b *batch) bool { return b.base >= l.start }), l.batches()) {
			t.fault(silentLoss, "%s lacks records, although the topic was not compacted then", r)
		}
	}
	t.judgeValues(r.String(), t.attached(batches, attachdir.Range{End: end, Aborts: r.planned.Aborts}), start, end)
}

// judgeChoice checks that an attach has succeeded, and with the last point, if the backup has had the
// time to store all records of that point.
func (t *table) judgeChoice(r *pastAttach) {
	tip, last := t.partition.tip, t.pointBefore(r.at)
	if last != nil {
		tip = last.logs[r.p].tip
	}
	switch {
	case tip == nil || slices.ContainsFunc(tip.since(0), func(b *batch) bool { return !b.secured }):
	case last != nil && (!t.inPeriod(last.time) || last.logs[r.p].offline):
	case r.includeRemoved && !t.owesAll(tip.since(0)):
	case r.refusal != nil && t.inPass && len(tip.open) > 0 && strings.Contains(r.refusal.Error(), "had not finished its pass"):
		// The store does not show how far the pass will reach; see [table.judge].
	case r.refusal != nil:
		t.fault(lostHistory, "%s: %v", r, r.refusal)
	case r.point != last:
		t.fault(lostHistory, "%s has chosen the point of %s", r, r.point.time.Format(time.TimeOnly))
	}
}
