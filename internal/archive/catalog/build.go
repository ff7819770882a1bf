package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/tierfs/tierfs/layout"
)

// A query builds its log in stages. Each stage has a type, which embeds the stages whose results it
// reads:
//
//   - replicaSet selects the replicas.
//   - inventory finds their segments and the copies of each, and decides the lineage and the log
//     start offset.
//   - chainBuilder picks the segments and the tail.

// Log returns the log of a partition. It may be called in parallel.
func (c *Catalog) Log(ctx context.Context, q Query) (*Log, error) {
	if !c.opt.Scope.Selects(q.Name) {
		return nil, fmt.Errorf("%s: %w", q.Name, errOutOfScope)
	}
	if q.Volume != nil {
		q.Cluster, q.Alone = cmp.Or(q.Cluster, q.Volume.Cluster), q.Alone || q.Volume.Clone()
	}
	if q.IncludeRemoved {
		q.Seek = Seek{}
	}
	inv := newInventory(&Log{Name: q.Name, Layout: LayoutOf(q.Name), Limit: q.End, c: c, q: q, snapshots: map[uint64][]byte{}})
	var err error
	if inv.Layout == layout.Iggy {
		err = inv.buildIggyLog(ctx)
	} else {
		err = inv.buildKafkaLog(ctx)
	}
	if errors.Is(err, errSkipped) {
		q.readsAll = true
		return c.Log(ctx, q)
	}
	if err == nil {
		err = inv.findReferences(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", q.Name, err)
	}
	if inv.mayFallBack() {
		return c.fallBack(ctx, inv.Log)
	}
	return inv.Log, nil
}

// buildKafkaLog fills in the log of a Kafka partition.
func (inv *inventory) buildKafkaLog(ctx context.Context) error {
	if err := inv.findReplicas(ctx); err != nil {
		return err
	}
	inv.findTails()
	inv.findRemovals()
	if err := inv.findHistory(ctx); err != nil {
		return err
	}
	if inv.q.fallback {
		inv.removedTails = append(inv.removedTails, inv.replacedTails()...)
	}
	sought := inv.applySeek()
	if err := inv.findSegments(ctx); err != nil {
		return err
	}
	l := inv.Log
	l.hasClones = len(inv.clones) > 0
	if inv.own != nil {
		l.Incarnation = inv.own.inc
	}
	if l.TopicID == "" && len(inv.segments) > 0 {
		l.add(WrongTopic, 0, Unbounded, "the store does not record the topic id, without which a broker would not recognize the partition; give "+
			"the id with --topic-id %s=ID, or with --topic-id @FILE and the output of `kafka-topics.sh --bootstrap-server HOST:PORT --describe`", TopicOf(l.Name))
	}

	inv.decideLineage()
	inv.decideStart()
	if inv.skippedEnd > l.Start {
		return errSkipped
	}
	inv.findRemoteStorage()
	inv.dateStart()
	l.Start = max(l.Start, sought)
	l.Compacted = inv.isCompacted()

	cb := &chainBuilder{inventory: inv}
	cb.lowerStart()
	decideChain := cb.decideChain
	if l.Compacted {
		decideChain = cb.decideCompactedChain
	}
	if err := decideChain(ctx); err != nil {
		return err
	}
	cb.decideTail()
	if err := cb.endAtUnfinishedUpload(ctx); err != nil {
		return err
	}
	inv.reportUnattributed()
	cb.reportUnlinked()
	cb.finishRemoved()
	cb.reportRemoteStorage()
	cb.reportReplacedRecords()
	inv.findBelowStart()
	return nil
}
