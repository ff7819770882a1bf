package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/tierfs/tierfs/internal/broker/layout"
)

// request is a query, with what every stage needs to answer it.
type request struct {
	c      *Catalog
	q      query
	layout layout.Kind
	copies copyReader
	*findings
}

func (c *Catalog) newRequest(q query, kind layout.Kind) request {
	return request{c: c, q: q, layout: kind, copies: copyReader{c.opt.Store, kind}, findings: &findings{partition: q.name}}
}

// Log returns the log of a partition. It may be called in parallel.
func (c *Catalog) Log(ctx context.Context, q Query) (*Log, error) {
	r, err := c.OpenLog(ctx, q)
	if err != nil {
		return nil, err
	}
	return r.Log, nil
}

// OpenLog is [Catalog.Log] for a caller that reads the log's objects.
func (c *Catalog) OpenLog(ctx context.Context, asked Query) (*Reader, error) {
	q := asked.rules()
	if !c.opt.Scope.Selects(q.name) {
		return nil, fmt.Errorf("%s: %w", q.name, errOutOfScope)
	}
	if q.volume != nil {
		q.cluster = cmp.Or(q.cluster, q.volume.Cluster)
		q.alone = q.alone || q.volume.Clone()
	}
	if q.includeRemoved {
		q.seek = Seek{}
	}

	var r *Reader
	var mayFallBack bool
	var err error
	if req := c.newRequest(q, LayoutOf(q.name)); req.layout == layout.Iggy {
		r, err = buildIggyLog(ctx, req)
	} else {
		r, mayFallBack, err = buildKafkaLog(ctx, req)
	}

	switch {
	case errors.Is(err, errSkipped):
		q.readsAll = true
		return c.OpenLog(ctx, q)
	case err != nil:
		return nil, fmt.Errorf("%s: %w", q.name, err)
	case mayFallBack:
		return c.fallBack(ctx, r)
	}
	return r, nil
}

// errSkipped reports that a log needs uploads that were skipped, or their leader epochs. That happens
// if the replica that has removed them had diverged.
var errSkipped = errors.New("the log needs removed segments")

// buildKafkaLog runs the stages for a Kafka partition. Each stage reads the results of earlier ones, and
// adds to the request's findings.
func buildKafkaLog(ctx context.Context, req request) (_ *Reader, mayFallBack bool, err error) {
	set, err := selectReplicas(ctx, req)
	if err != nil {
		return nil, false, err
	}
	src, err := readHistory(ctx, set)
	if err != nil {
		return nil, false, err
	}

	seek := planSeek(set)
	inv, err := takeInventory(ctx, src, seek)
	if err != nil {
		return nil, false, err
	}

	lin := decideLineage(src, inv)
	start := decideStart(src, inv, lin)
	if inv.epochs.skippedEnd > start.offset {
		return nil, false, errSkipped
	}
	start.offset = max(start.offset, seek.start)

	chain, err := buildChain(ctx, src, inv, lin, start)
	if err != nil {
		return nil, false, err
	}

	l := set.newLog(start, chain)
	l.TopicID = inv.storedTopicID
	l.Uploads = inv.uploads
	l.kafka = KafkaLog{
		Epochs: lin.Epochs, Overwritten: lin.overwritten, HistoryHint: src.historyHint,
		RemovedBelow: start.removedBelow, RemoteStart: chain.remoteStart, start: start.startEvidence,
		CleanedTo: chain.cleanedTo, version: chain.version, snapshots: chain.snapshots,
		includesRemoved: req.q.includeRemoved, unlinked: chain.unlinked,
	}
	l.own, err = findOwnObjects(ctx, set, inv, l)
	if err != nil {
		return nil, false, err
	}

	r := set.c.newReader(set.q, l)
	r.Unlisted = seek.unlisted
	r.followed.hasClones = len(set.clones) > 0
	return r, src.mayImprove(l), nil
}

// newLog returns the parts of a log that all layouts have, with the findings so far.
func (set *replicaSet) newLog(start logStart, chain builtChain) *Log {
	return &Log{
		Name: set.q.name, Layout: set.layout, Limit: set.q.end, Running: set.running,
		Chain: chain.Chain, Seeding: chain.seeding,
		StartKnown: start.known, Watermark: start.watermark, startDate: start.date,
		findings: set.sorted(),
	}
}
