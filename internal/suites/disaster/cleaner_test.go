package disaster

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/cat"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachdir"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
	"github.com/tierfs/tierfs/internal/testutil/bubble"
)

// table is a compacted partition with one replica. Each batch has one record.
type table struct {
	*world
	*replica
	keys    map[uint64]int    // by offset
	markers map[uint64]*batch // by the offset of a transaction's record, once it has ended
	cleaned uint64            // the cleaner's checkpoint
	inPass  bool              // the cleaner of one replica is in the middle of a pass
}

func newTable(w *world) *table {
	w.backup, w.rollAfter = w.chance(70), 2+w.random.IntN(3)
	b := &broker{w: w, name: "k1", node: 1, prefix: w.prefix, shares: w.chance(50), compacts: true}
	w.brokers = append(w.brokers, b)
	b.newDisk()
	b.start()
	p := w.createTopic("a-0")
	w.settle()
	return &table{world: w, replica: b.replicas[p.name], keys: map[uint64]int{}, markers: map[uint64]*batch{}}
}

func (t *table) run() {
	for range 5 {
		t.produceKeys()
		t.settle()
		checkpointed := t.tip.end()
		// The broker has no checkpoint of these markers before the next round, unless they are sealed.
		for _, producer := range slices.Sorted(maps.Keys(t.tip.open)) {
			if t.chance(70) {
				t.add(pick(t.world, []batchKind{commitMarker, commitMarker, abortMarker}), producer)
			}
		}
		t.checkpointWatermark(max(checkpointed, t.active().base))
		t.clean(func() {
			t.pause()
			t.judge(t.bucket.store, true)
		})
		t.pause()
		t.judge(t.bucket.store, false)
		t.judge(t.withoutProgress(), false)
	}
}

func (t *table) pause() {
	t.sleep(backupBound)
}

func (t *table) produceKeys() {
	for range 3 + t.random.IntN(8) {
		producer := int64(1 + t.random.IntN(2))
		if _, open := t.tip.openTransactions()[producer]; open && t.chance(15) {
			t.add(pick(t.world, []batchKind{commitMarker, abortMarker}), producer)
		} else {
			t.add(pick(t.world, []batchKind{plainData, transactionalData}), producer)
		}
	}
}

func (t *table) add(kind batchKind, producer int64) {
	time.Sleep(time.Millisecond)
	t.scheduler.yield()
	b := t.partition.newBatch(kind, producer, 1)
	t.serial++
	b.data = b.encode(t.serial)
	t.bucket.register(b)
	if kind == plainData || kind == transactionalData {
		t.keys[b.base] = t.random.IntN(8)
	} else {
		for _, member := range b.since(b.prev.open[producer]) {
			if member.kind == transactionalData && member.producer == producer {
				t.markers[member.base] = b
			}
		}
	}
	t.append([]*batch{b})
	t.note("offset %d: kind %d, producer %d, key %d; segments %v", b.base, kind, producer, t.keys[b.base], t.bases())
}

// committed reports whether a batch has a record that the true log has committed below an offset.
func (t *table) committed(b *batch, end uint64) bool {
	marker := t.markers[b.base]
	return b.kind == plainData || (marker != nil && marker.kind == commitMarker && marker.base < end)
}

// clean runs one pass of the cleaner over the segments below the last stable offset. It calls inPass
// after some of the swaps.
func (t *table) clean(inPass func()) {
	stable := slices.Min(append(slices.Collect(maps.Values(t.tip.open)), t.active().base))
	n := slices.IndexFunc(t.segments[1:], func(s segment) bool { return s.base > stable })
	if n < 0 {
		n = len(t.segments) - 1
	}
	end, latest := t.segments[n].base, map[int]uint64{}
	if end <= t.cleaned { // Kafka selects only logs with cleanable bytes
		return
	}
	for _, b := range t.tip.before(end).since(0) {
		if t.committed(b, t.tip.next) {
			latest[t.keys[b.base]] = b.base
		}
	}
	for i := 0; t.segments[i].base < end; i++ {
		last := i
		for t.segments[last+1].base < end && t.chance(30) {
			last++
		}
		merged := segment{base: t.segments[i].base}
		for _, s := range t.segments[i : last+1] {
			for _, b := range s.batches {
				if b.kind >= commitMarker || (t.committed(b, t.tip.next) && latest[t.keys[b.base]] == b.base) {
					merged.batches = append(merged.batches, b)
				} else if b.next == end || t.chance(20) { // Kafka keeps the header of a producer's last batch
					merged.batches = append(merged.batches, t.emptied(b))
				}
			}
		}
		t.swap(t.segments[i:last+1], merged)
		t.segments = slices.Replace(t.segments, i, last+1, merged)
		if t.chance(25) {
			t.disturbPass()
			inPass()
		}
	}
	t.cleaned = end
	t.checkpointCleaner()
	t.note("the cleaner has reached %d", end)
}

func (t *table) checkpointWatermark(offset uint64) {
	data := checkpointFile([]string{offsetLine(t.partition.name, offset)})
	t.broker.replace("", highWatermarkFile, data)
	t.broker.written[highWatermarkFile] = string(data)
}

func (t *table) checkpointCleaner() {
	t.broker.replace("", "cleaner-offset-checkpoint", checkpointFile([]string{offsetLine(t.partition.name, t.cleaned)}))
}

// disturbPass sometimes lets an event happen that must not be taken for the end of the pass.
func (t *table) disturbPass() {
	if t.chance(30) {
		t.note("Kafka writes the cleaner's checkpoint because of another partition")
		t.checkpointCleaner()
	}
	if t.chance(30) {
		t.note("the daemon restarts")
		t.broker.stop(false)
		t.broker.start()
	}
}

// emptied returns a batch without its record.
func (t *table) emptied(b *batch) *batch {
	empty := *b
	empty.data = slices.Clone(b.data[:61])
	be.PutUint32(empty.data[57:], 0)
	segmenttest.KafkaSeal(empty.data)
	t.bucket.register(&empty)
	return &empty
}

// swap replaces segments with the cleaner's output, in Kafka's order.
func (t *table) swap(old []segment, merged segment) {
	t.note("the cleaner of %s replaces %d segments from %d with %d batches", t.broker.name, len(old), merged.base, len(merged.batches))
	files := map[string][]byte{".log": logBytes(merged.batches), ".index": offsetIndex(merged.base, merged.batches), ".timeindex": timeIndex(merged.base, merged.batches)}
	rename := func(from, to string) {
		for _, suffix := range segmentSuffixes[:3] {
			t.broker.rename(t.partition.name, segmentFile(merged.base, suffix+from), segmentFile(merged.base, suffix+to))
		}
	}
	t.giveUpOverwritten(old)
	for _, suffix := range segmentSuffixes[:3] {
		t.write(merged.base, suffix+".cleaned", files[suffix])
	}
	rename(".cleaned", ".swap")
	for _, suffix := range segmentSuffixes[:4] { // the producer snapshot stays
		t.broker.deleteFile(t.partition.name, segmentFile(merged.base, suffix))
	}
	for _, s := range old[1:] {
		t.deleteSegment(s.base)
	}
	rename(".swap", "")
	t.rewritten = max(t.rewritten, old[len(old)-1].end())
}

// withoutProgress returns a copy of the store with manifests as 0.3.0 writes them.
func (t *table) withoutProgress() *sim.Store {
	store := t.bucket.store.Clone()
	for _, key := range filter(store.Keys(), func(key string) bool { return strings.HasPrefix(path.Base(key), "manifest-") }) {
		data, _ := store.Bytes(key)
		m, err := bucket.DecodeManifest[bucket.Manifest](data)
		t.must(err)
		m.Cleaner = nil
		data, err = bucket.EncodeManifest(m)
		t.must(err)
		t.must(storetest.ErrOf(store.Put(t.t.Context(), key, objstore.BytesBody(data), objstore.PutOptions{})))
	}
	return store
}

// judge checks attach, also with --until, and cat and the advice of restore.
func (t *table) judge(store *sim.Store, inPass bool) {
	ctx, options := t.t.Context(), catalog.Options{Store: bucket.Plain(store), Prefix: t.prefix, SharePrefix: t.prefix}
	c, err := catalog.Open(ctx, options)
	t.must(err)
	l, err := c.OpenLog(ctx, catalog.AttachQuery{Partition: catalog.Partition{Name: t.partition.name, TopicID: t.partition.topicID}})
	t.must(err)
	stored := t.storedBatches(l)
	t.must(l.Transactions.FindOpen(ctx))
	for _, b := range t.tip.since(0) {
		r, err := attachdir.Resolve(ctx, l, b.time)
		t.must(err)
		if len(r.Losses) == 0 {
			t.judgeValues(fmt.Sprint("attach until offset ", b.base), t.attached(stored, r), 0, min(b.next, l.End()))
		}
	}
	r, err := attachdir.Resolve(ctx, l, time.Time{})
	t.must(err)
	if len(stored) > 0 {
		t.judgeCat(options, r)
	}
	if len(r.Losses) > 0 {
		if !inPass {
			t.fault(falseFinding, "%s", r.Losses)
		}
		return
	}
	t.judgeValues("attach", t.attached(stored, r), 0, l.End())
	warnings := filter(l.Findings(), func(f catalog.Finding) bool { return strings.Contains(f.Text, "It was committed") })
	if len(warnings) != len(r.Commits) {
		t.fault(wrongTransactions, "restore says %v, and attach commits %v", l.Findings(), r.Commits)
	}
}

func (t *table) storedBatches(l *catalog.Reader) []*batch {
	var data bytes.Buffer
	for _, s := range l.Segments {
		t.must(l.Read(t.t.Context(), s, func(r io.Reader) error {
			_, err := data.ReadFrom(r)
			return err
		}))
	}
	t.must(l.ReadTail(t.t.Context(), &data))
	batches, ok := t.bucket.parse(data.Bytes())
	if !ok {
		t.t.Fatal("the store has bytes that the broker never had")
	}
	return batches
}

// attached returns the offsets that a read_committed consumer of the attached range gets.
func (t *table) attached(stored []*batch, r attachdir.Range) (offsets []uint64) {
	for _, b := range filter(stored, func(b *batch) bool { return b.base < r.End && b.kind < commitMarker && len(b.data) > 61 }) {
		covers := func(open attachplan.Transaction) bool {
			return b.kind == transactionalData && open.ProducerID == b.producer && uint64(open.FirstOffset) <= b.base
		}
		marker := t.markers[b.base]
		abortedBefore := marker != nil && marker.kind == abortMarker && marker.base < r.End
		if !abortedBefore && !slices.ContainsFunc(r.Aborts, covers) {
			offsets = append(offsets, b.base)
		}
	}
	return offsets
}

// judgeCat checks that cat has the value of each key, or says otherwise. r is the range of an attach.
func (t *table) judgeCat(options catalog.Options, r attachdir.Range) {
	c, err := catalog.Open(t.t.Context(), options)
	t.must(err)
	offsets, p := t.cat(c, cat.Options{Options: options, Topic: "a"})
	switch {
	case p.Err != nil && len(r.Losses) == 0:
		t.fault(falseFinding, "cat: %v", p.Err)
	case p.Open != nil && len(r.Aborts) == 0:
		t.fault(wrongTransactions, "cat stops at offset %d, and attach aborts nothing", *p.Open)
	case p.Err == nil:
		t.judgeValues("cat", offsets, 0, *cmp.Or(p.Open, &r.End))
	}
	excluded := t.tip.before(1 + bubble.Hash(t.seed, len(t.scenario))%r.End)
	offsets, p = t.cat(c, cat.Options{Options: options, Topic: "a", Until: excluded.time})
	if p.Err == nil && !strings.Contains(fmt.Sprint(p.Findings), "written again after --until") {
		t.judgeValues(fmt.Sprint("cat until offset ", excluded.base), offsets, 0, min(excluded.base, *cmp.Or(p.Open, &r.End)))
	}
}

// cat returns the offsets that `tierfs cat` prints, and its report.
func (t *table) cat(c *catalog.Catalog, options cat.Options) (offsets []uint64, p cat.Partition) {
	var out bytes.Buffer
	selection, _, err := cat.Select(t.t.Context(), c, options)
	t.must(err)
	report, err := selection.Write(t.t.Context(), &out)
	t.must(err)
	for line := range bytes.Lines(out.Bytes()) {
		var record struct{ Offset uint64 }
		t.must(json.Unmarshal(line, &record))
		offsets = append(offsets, record.Offset)
	}
	return offsets, report.Partitions[0]
}

// judgeValues compares the records at some offsets with the true log from start to before end.
func (t *table) judgeValues(command string, offsets []uint64, start, end uint64) {
	next := map[int]uint64{} // by key, the offset after its last record
	for _, offset := range offsets {
		next[t.keys[offset]] = offset + 1
		if !t.committed(t.tip.before(offset+1), t.tip.next) {
			t.fault(wrongTransactions, "%s has offset %d, which was not committed", command, offset)
			t.t.FailNow()
		}
	}
	for _, b := range t.tip.before(end).since(start) {
		if t.committed(b, end) && next[t.keys[b.base]] < b.next {
			t.fault(silentLoss, "%s has the offsets %v, without the key of offset %d or a later value", command, offsets, b.base)
			t.t.FailNow()
		}
	}
}
