package disaster

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachdir"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

const (
	otherClusterID = "b3RoZXIgY2x1c3RlciBpZA"
	attachShift    = 0x1234
)

// attachAny attaches a topic, which may be deleted, to a new cluster with one broker. That cluster
// keeps running in the same bucket.
func (w *world) attachAny() {
	p := pick(w, w.partitions)
	if deleted := filter(w.partitions, func(p *partition) bool { return p.deleted }); w.chance(60) && len(deleted) > 0 {
		p = pick(w, deleted)
	}
	b := &broker{w: w, name: fmt.Sprint("attached", len(w.brokers)), node: 1, cluster: otherClusterID, prefix: w.prefix, shares: w.chance(70), clone: true}
	w.brokers = append(w.brokers, b)
	b.newDisk()
	b.start()
	w.settle()
	j, plan, result := w.tryAttach(b, p)

	// A mount also reads the history, which can show an unclean election before any tail index does. It
	// then refuses the discarded records, and the new plan that it asks for must succeed.
	if p.forked && w.period > 0 && asksForNewPlan(result) {
		w.wait(backupBound)
		j, plan, result = w.tryAttach(b, p)
	}

	var log *recoveredLog
	if plan != nil {
		w.requireBuilt(result)
		log = b.readAttached(p, &plan.Topics[0].Partitions[0])
	}
	j.judgeAttach(p, log)
	if log == nil {
		b.stop(true)
		return
	}
	active := b.openForBroker(p.name, segmentFile(uint64(plan.Topics[0].Partitions[0].AttachedEnd()), ".log"))
	active.Closed(true)
	active.Release()
	b.replace(p.name, topicFile, fmt.Appendf(nil, "version: 0\ntopic_id: %022d", len(w.brokers)))
	b.attached = p.name
	b.noteNeeds()
}

// tryAttach generates a plan and prepares it. The plan is nil after a refusal.
func (w *world) tryAttach(b *broker, p *partition) (j *judge, plan *attachplan.Plan, result attachdir.Result) {
	j = w.newJudge(b, refuseGaps)
	j.attaching = true
	plan = w.planAttach(j, p)
	w.note("attach %s (%s, deleted: %t) on %s%s", p.name, p.topicID, p.deleted, b.name, j.outcome)
	if plan != nil {
		result = w.prepareAttach(b, plan)
	}
	return j, plan, result
}

func asksForNewPlan(result attachdir.Result) bool {
	return len(result.Partitions) > 0 && strings.Contains(fmt.Sprint(result.Partitions[0].Err), "generate a new plan")
}

// planAttach returns the plan that `tierfs attach --generate` would make, or nil if it would refuse.
func (w *world) planAttach(j *judge, p *partition) *attachplan.Plan {
	ctx := w.t.Context()
	c, err := catalog.Open(ctx, catalog.Options{Store: j.volume.store(), Prefix: w.prefix, SharePrefix: w.prefix})
	w.must(err)
	topics, _, err := c.Topics(ctx)
	w.must(err)
	l, r := w.resolve(j, p, c, topics)
	if l == nil {
		return nil
	}
	part := attachplan.Partition{Replicas: []int32{1}, Start: int64(r.Start), End: int64(r.End), Aborts: r.Aborts, Commits: r.Commits}
	w.judgeUntil(p, l)
	name := strings.TrimSuffix(p.name, "-0")
	return &attachplan.Plan{
		Version: attachplan.Version, ID: attachplan.NewID(), Created: time.Now(), Shift: attachShift,
		Source: attachplan.Source{Store: location(w.prefix), Prefix: w.prefix, SharePrefix: w.prefix, Cluster: clusterID},
		Target: attachplan.Target{Cluster: otherClusterID},
		Topics: []attachplan.Topic{{Name: name, SourceName: name, SourceID: p.topicID, Partitions: []attachplan.Partition{part}}},
	}
}

// resolve returns the log that an attach would read and its range, or nil if the attach would refuse.
func (w *world) resolve(j *judge, p *partition, c *catalog.Catalog, topics []catalog.Topic) (*catalog.Reader, attachdir.Range) {
	ctx := w.t.Context()
	i := slices.IndexFunc(topics, func(t catalog.Topic) bool { return t.ID == p.topicID && t.Clone == nil })
	if i < 0 {
		j.err = fmt.Errorf("the store lists no topic with the id %s", p.topicID)
		return nil, attachdir.Range{}
	}
	q := catalog.AttachQuery{Partition: topics[i].Partition(0)}
	var r attachdir.Range
	l, err := c.OpenLog(ctx, q)
	for w.must(err); ; w.must(err) {
		if r, err = attachdir.Resolve(ctx, l, time.Time{}); !l.CanRetry(err) {
			w.must(err)
			break
		}
		l, err = l.Retry(ctx)
	}
	j.reports = reportsOf(l.Findings())
	if len(catalog.Losses(l.Findings())) > 0 {
		return nil, attachdir.Range{}
	}
	return l, r
}

// prepareAttach builds the plan's directory.
func (w *world) prepareAttach(b *broker, plan *attachplan.Plan) attachdir.Result {
	mount := attachdir.New(attachdir.Options{
		Volume: b.volume, Store: b.store(), Prefix: w.prefix, SharePrefix: w.prefix, LogDir: "/mnt", Log: w.logger(b.name),
		Put: func(ctx context.Context, key string, body objstore.Body, metadata map[string]string) error {
			return storetest.ErrOf(b.store().Put(ctx, key, body, objstore.PutOptions{Metadata: metadata}))
		},
		OpenSource: func(context.Context, string) (attachdir.Source, error) {
			return attachdir.Source{Store: b.store(), Own: true}, nil
		},
	})
	result, err := mount.Prepare(w.t.Context(), plan, nil, func(int64, int64) {})
	w.must(err)
	w.note("prepare: %+v", result)
	return result
}

// requireBuilt allows a preparation to fail only in a damaged store.
func (w *world) requireBuilt(result attachdir.Result) {
	if !result.Confirmed && !w.bucket.damaged {
		w.fault(unusedCopy, "the directory was not built: %+v", result)
	}
}

// readAttached reads an attached directory, and undoes the rewrite, so that the result can be judged
// like a restored log. It checks the abort markers, and leaves them out. It returns nil if there is
// no directory, or if a damaged object is unreadable.
func (b *broker) readAttached(p *partition, planned *attachplan.Partition) *recoveredLog {
	w, log := b.w, &recoveredLog{name: p.name, partition: p, start: uint64(planned.Start), files: map[string][]byte{}}
	if !slices.Contains(b.list(""), p.name) {
		return nil
	}
	var aborted []abortEntry
	for _, file := range slices.Sorted(slices.Values(b.list(p.name))) {
		data, err := b.read(p.name, file)
		if err != nil && w.bucket.damaged {
			return nil
		}
		w.must(err)
		switch base := baseOf(file); {
		case strings.HasSuffix(file, ".txnindex"):
			log.files[file] = unshiftIndex(data)
			if base >= uint64(planned.End) {
				aborted = append(aborted, parseTransactionIndex(log.files[file])...)
			}
		case !strings.HasSuffix(file, ".log"):
			log.files[file] = data
		case base < uint64(planned.End) || len(log.segments) == 0:
			log.segments = append(log.segments, recoveredSegment{segment: segment{base, w.originals(p, data)}})
		}
	}
	w.note("%s has %s: %s, and aborts %v", b.name, p.name, log, aborted)
	if len(log.batches()) == 0 || p.compacted || len(planned.Commits) > 0 { // see [table.judgeValues] and [transfers.judgeAttach]
		return log
	}
	w.judgeAborts(log.afterSplice(), aborted)
	return log
}

// judgeAborts checks that an attach has aborted exactly the open transactions. One whose marker is in an
// inherited hole may count as open.
func (w *world) judgeAborts(log *recoveredLog, aborted []abortEntry) {
	unmarked := map[int64]uint64{} // the first offsets of the transactions that have no marker in the log
	for _, b := range log.batches() {
		if _, open := unmarked[b.producer]; b.kind == transactionalData && !open {
			unmarked[b.producer] = b.base
		} else if b.kind >= commitMarker {
			delete(unmarked, b.producer)
		}
	}
	for _, producer := range slices.Sorted(maps.Keys(log.tip().open)) {
		want := log.visible(producer, log.tip().open[producer], log.end())
		aborts := func(e abortEntry) bool {
			got := log.visible(producer, e.first, e.last)
			return e.producer == producer && (slices.Equal(got, want) || slices.Equal(got, log.visible(producer, unmarked[producer], log.end())))
		}
		if len(want) > 0 && !slices.ContainsFunc(aborted, aborts) {
			w.fault(wrongTransactions, "the open transaction of producer %d from %d is not aborted: %v", producer, want[0].base, aborted)
		}
	}
	for _, e := range aborted {
		_, open := log.tip().open[e.producer]
		if _, lacksMarker := unmarked[e.producer]; !open && !lacksMarker {
			w.fault(wrongTransactions, "producer %d has no open transaction, but gets the abort %v", e.producer, e)
		}
	}
}

// unshiftIndex returns a .txnindex with the source's producer ids.
func unshiftIndex(index []byte) []byte {
	index = slices.Clone(index)
	for entry := range slices.Chunk(index, abortEntrySize) {
		be.PutUint64(entry[2:], be.Uint64(entry[2:])-attachShift<<48)
	}
	return index
}

// originals returns the batches whose rewritten bytes an attached segment has.
func (w *world) originals(p *partition, data []byte) (batches []*batch) {
	w.bucket.mu.Lock()
	all := slices.Collect(maps.Values(w.bucket.batches))
	w.bucket.mu.Unlock()
	for _, part := range splitBatches(data) {
		i := slices.IndexFunc(all, func(b *batch) bool { return len(b.data) == len(part) && bytes.Equal(b.served(), part) })
		if i < 0 {
			w.fault(wrongRecords, "the attached %s has a batch that is no rewritten batch of a producer: %x", p.name, part)
			w.t.FailNow()
		}
		batches = append(batches, all[i])
	}
	return batches
}

// served returns the batch as an attached topic has it.
func (b *batch) served() []byte {
	data := slices.Clone(b.data)
	be.PutUint32(data[12:], 0)
	if b.kind != plainData {
		be.PutUint64(data[43:], uint64(b.producer)+attachShift<<48)
	}
	segmenttest.KafkaSeal(data)
	return data
}

// inheritsHoles reports whether a log lacks only what the source lacked after a restore with
// --gaps keep, and the attach has reported that. The store cannot tell such a hole from compaction.
func (j *judge) inheritsHoles(p *partition, log *recoveredLog) (inherits bool) {
	for offset := log.start; offset < log.end(); offset++ {
		if log.has(offset) {
			continue
		}
		accepted := func(l *recoveredLog) bool { return l.start <= offset && offset < l.end() && !l.has(offset) }
		if !slices.ContainsFunc(p.incomplete, accepted) || !j.mentions(skippedRecords, p.name, offset) {
			return false
		}
		inherits = true
	}
	return inherits
}

// judgeAttach checks an attached log. log is nil if the attach has refused or failed.
func (j *judge) judgeAttach(p *partition, log *recoveredLog) {
	e := j.collectEvidence(p)
	if j.judgeAttachedRecords(e, log) {
		j.judgeTransactions(e, log)
	}
	if log == nil {
		return
	}
	if epochs := parseEpochs(log.files[epochFile]); !slices.Equal(epochs, []epochEntry{{0, log.start}}) {
		j.fault(wrongMetadata, e, log, "the leader epochs are %v", epochs)
	}
}

// judgeAttachedRecords checks the findings and the records of an attach, and reports whether it has
// records of the true log.
func (j *judge) judgeAttachedRecords(e *evidence, log *recoveredLog) bool {
	p := e.p
	j.judgeBound(e, log)
	j.judgeUnfinished(e, log)
	if findings := j.findings(p.name); len(findings) > 0 && !j.w.bucket.damaged && !e.misled && !j.stranded(e) {
		j.fault(falseFinding, e, log, "%s", findings[0].text)
	}
	if log == nil {
		return false
	}
	if start := min(p.securedStart, p.start); log.start < start && !j.w.bucket.damaged && !e.misled {
		j.fault(resurrected, e, log, "the log has started at %d for longer than the bound", start)
	}
	if len(log.batches()) > 0 && !log.contiguous() && !e.misled && !j.inheritsHoles(p, log) {
		j.fault(unacceptedLoss, e, log, "it has a hole")
	}
	return j.judgeRecords(e, log)
}
