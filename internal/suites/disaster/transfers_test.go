package disaster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/internal/testutil/bubble"
)

// firstSpanningProducer is the lowest id of a producer whose transactions span partitions.
const firstSpanningProducer = 100

// transfers is a world with such producers.
type transfers struct {
	*world
	producers []*spanningProducer
	all       []*transfer
	stalled   int // the number of intervals in which a backup has not run
	// disconnected is the number of last intervals in which no mount has reached Kafka.
	disconnected int
	orderly      bool // all brokers shut down cleanly, and their mounts follow
}

type spanningProducer struct {
	id          int64
	epoch       int16
	reusesEpoch bool // as before KIP-890
	current     *transfer
}

// transfer is a transaction.
type transfer struct {
	records  []*batch
	unmarked []*partition
	outcome  batchKind // plainData until the first marker
	ended    time.Time
}

func runTransfersSeed(t *testing.T, ids *bubble.IDs, seed uint64) *world {
	return runWorld(t, ids, seed, func(w *world) {
		w.backup = true
		x := &transfers{world: w}
		x.begin()
		x.operate()
		x.end()

		lost := time.Now()
		w.sleep(time.Hour)
		x.judgeAttach(attach.Selection{}, lost)
		x.judgeAttach(attach.Selection{AtText: "latest"}, lost)
		at := lost.Add(-time.Duration(w.random.IntN(120)) * time.Second)
		x.judgeAttach(attach.Selection{At: at, AtText: "TIME"}, at)
	})
}

func (x *transfers) begin() {
	x.rollAfter = 3 + x.random.IntN(30)
	for range 2 + x.random.IntN(2) {
		x.addBroker(true)
	}
	for _, name := range []string{"a-0", "b-0", "c-0"}[:2+x.random.IntN(2)] {
		x.createTopic(name)
	}
	for id := range int64(1 + x.random.IntN(3)) {
		x.producers = append(x.producers, &spanningProducer{id: firstSpanningProducer + id, reusesEpoch: x.chance(10)})
	}
	x.wait(70 * time.Second)
}

// operate runs the cluster, and ends the background work of some mounts in its last intervals.
func (x *transfers) operate() {
	x.stalled = pick(x.world, []int{0, 0, 1, 2, 4, 12})
	if x.stalled == 0 {
		x.disconnected = pick(x.world, []int{0, 0, 0, 12})
		x.orderly = x.chance(60)
	}
	for left := 6 + x.stalled + x.disconnected; left > 0; left-- {
		for _, b := range x.brokers {
			if left == x.stalled && x.chance(60) {
				x.note("the backup of %s stalls", b.name)
				b.mount.cancel()
			}
		}
		x.steps(6)
		if left > x.disconnected {
			x.storePoint()
		}
		x.steps(6)
		x.wait(backupInterval)
	}
}

// end stops the brokers at any step of the transactions.
func (x *transfers) end() {
	x.steps(12)
	x.note("the brokers stop; in order: %t", x.orderly)
	for _, b := range x.brokers {
		if x.orderly {
			b.shutDown()
		}
		b.stop(x.orderly)
	}
}

// steps lets the producers write up to n batches.
func (x *transfers) steps(n int) {
	for range x.random.IntN(n + 1) {
		x.step(pick(x.world, x.producers))
	}
}

func (x *transfers) step(producer *spanningProducer) {
	if producer.current == nil {
		producer.current = &transfer{}
		x.all = append(x.all, producer.current)
	}
	t := producer.current
	if t.outcome == plainData && len(t.records) > 1 && x.chance(50) {
		t.outcome = pick(x.world, []batchKind{commitMarker, commitMarker, commitMarker, abortMarker})
		if !producer.reusesEpoch {
			producer.epoch++
		}
	}

	if t.outcome == plainData {
		p := pick(x.world, x.partitions)
		t.records = append(t.records, x.write(p, transactionalData, producer))
		t.unmarked = append(t.unmarked, p)
		return
	}
	p := pick(x.world, t.unmarked)
	x.write(p, t.outcome, producer)
	t.unmarked = filter(t.unmarked, func(other *partition) bool { return other != p })
	if len(t.unmarked) == 0 {
		t.ended = time.Now()
		producer.current = nil
	}
}

func (x *transfers) write(p *partition, kind batchKind, producer *spanningProducer) *batch {
	b := p.newBatch(kind, producer.id, 1)
	b.producerEpoch = producer.epoch
	x.serial++
	b.data = b.encode(x.serial)
	x.bucket.register(b)
	p.leader.replicas[p.name].append([]*batch{b})
	x.note("%s offset %d: kind %d of producer %d in epoch %d", p.name, b.base, kind, producer.id, producer.epoch)
	return b
}

// ends reads the partitions' ends one after another, while the producers continue.
func (x *transfers) ends() map[*partition]int64 {
	ends := map[*partition]int64{}
	for _, i := range x.random.Perm(len(x.partitions)) {
		x.steps(2)
		ends[x.partitions[i]] = int64(x.partitions[i].tip.end())
	}
	return ends
}

// storePoint reads and stores a recovery point as a mount does.
func (x *transfers) storePoint() {
	first, targets := x.ends(), x.ends()
	for _, p := range x.partitions {
		for _, producer := range x.producers {
			isOpen := func() bool {
				offset, open := p.tip.openTransactions()[producer.id]
				return open && int64(offset) < targets[p]
			}
			for isOpen() {
				x.step(producer)
			}
		}
	}
	settled, ends := x.ends(), x.ends()

	state := &clusterstate.State{Cluster: clusterID, Captured: time.Now(), Interval: backupInterval}
	point := &clusterstate.Point{State: state, Ended: time.Now(), Logs: map[string][]clusterstate.Log{}, HasMargins: true}
	for _, p := range x.partitions {
		settings := map[string]string{"cleanup.policy": "delete", "retention.ms": "-1"}
		state.Topics = append(state.Topics, clusterstate.Topic{Name: p.topic(), ID: p.topicID, Partitions: 1, Replicas: 1, Effective: settings})
		point.Logs[p.topicID] = []clusterstate.Log{{End: ends[p], Epoch: int32(p.epoch), Growth: ends[p] - first[p], Margin: ends[p] - settled[p]}}
	}
	x.note("point: %v", point.Logs)
	writer := x.brokers[0]
	x.must(clusterstate.Write(x.t.Context(), writer.store(), x.prefix, writer.name, state))
	x.must(clusterstate.WritePoint(x.t.Context(), writer.store(), x.prefix, writer.name, point))
}

// judgeAttach attaches all topics, of which the records up to a time are asked for.
func (x *transfers) judgeAttach(selection attach.Selection, asked time.Time) {
	b := &broker{w: x.world, name: fmt.Sprint("target", len(selection.AtText)), node: 1, cluster: otherClusterID, prefix: x.prefix, clone: true}
	defer b.stop(false)
	store := attach.Store{Store: b.store(), URL: location(x.prefix), Prefix: x.prefix, SharePrefix: x.prefix}
	selection.Cluster = clusterID
	options := attach.Options{Source: store, Selection: selection, SkipACLs: true}
	proposal, err := attach.Generate(x.t.Context(), attach.Target{Kafka: emptyCluster{}, Stores: []attach.Store{store}}, options)
	if err == nil && len(proposal.LeftOut)+len(proposal.Plan.Incomplete) > 0 {
		err = fmt.Errorf("%v %v", proposal.LeftOut, proposal.Plan.Incomplete)
	}
	x.note("attach %s: %v", selection, err)
	if err != nil {
		mayFail := x.stalled > 1 || x.disconnected > 0 || (x.orderly && selection.AtText != "")
		if !mayFail && !slices.ContainsFunc(x.producers, func(p *spanningProducer) bool { return p.reusesEpoch }) {
			x.fault(falseFinding, "attach %s fails: %v", selection, err)
		}
		return
	}

	if x.disconnected > 0 {
		x.fault(silentLoss, "attach %s succeeds with the cluster state of %d intervals earlier", selection, x.disconnected)
	}

	proposal.Plan.Shift = attachShift
	b.newDisk()
	b.start()
	x.scheduler.drain()
	x.requireBuilt(x.prepareAttach(b, proposal.Plan))
	var visible []*batch
	for i, p := range x.partitions {
		visible = append(visible, b.readAttached(p, &proposal.Plan.Topics[i].Partitions[0]).committed()...)
	}

	// The point that is due can be an interval older than the announced loss, and the last one an
	// interval older than the end.
	due := asked.Add(-clusterstate.AnnouncedLoss(backupInterval) - 2*backupInterval)
	wantsAll := x.orderly && selection.At.IsZero()
	for _, t := range x.all {
		got := filter(t.records, func(record *batch) bool { return slices.Contains(visible, record) })
		first := t.records[0]
		switch {
		case len(got) > 0 && (len(got) < len(t.records) || t.outcome != commitMarker):
			x.fault(wrongTransactions, "attach %s has %d of the %d records from offset %d of %s", selection, len(got), len(t.records), first.base, first.partition)
		case len(got) == 0 && t.outcome == commitMarker && (wantsAll || (!t.ended.IsZero() && t.ended.Before(due))):
			x.fault(silentLoss, "attach %s lacks the transaction from offset %d of %s", selection, first.base, first.partition)
		}
	}
}

// committed returns the batches that the transaction indexes of a log do not abort.
func (l *recoveredLog) committed() []*batch {
	var aborted []abortEntry
	for name, content := range l.files {
		if strings.HasSuffix(name, ".txnindex") {
			aborted = append(aborted, parseTransactionIndex(content)...)
		}
	}
	return filter(l.batches(), func(b *batch) bool {
		return !slices.ContainsFunc(aborted, func(e abortEntry) bool { return e.producer == b.producer && e.first <= b.base && b.base < e.last })
	})
}
