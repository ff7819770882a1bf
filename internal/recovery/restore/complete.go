package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
)

// A restored log ends where the store does. This file decides when that makes the restore incomplete.

// completeness returns what the recovery points prove, or nil. Unreadable points are no reason to refuse
// the records, and [kafkaRules.reportUnrestored] reports them.
func (r *run) completeness(ctx context.Context) *catalog.Completeness {
	r.readPoints.Do(func() { r.stored, _ = r.catalog.Completeness(ctx, r.volume.Cluster, time.Time{}) })
	return r.stored
}

// mayLeadAgain reports whether a restored log can become the cluster's own, so that its end matters. A
// clone follows none of the original's replicas, and --gaps cut says that other replicas have the rest.
func (r *run) mayLeadAgain() bool {
	return r.As == "" && !r.volume.Clone() && r.volume.Cluster != "" && r.Gaps != TruncateAtGaps
}

func (r *run) topicOf(l *catalog.Reader) catalog.Topic {
	return catalog.Topic{ID: l.TopicID, Name: catalog.TopicOf(l.Name), Volumes: r.catalog.Volumes()}
}

// checkComplete notes a log of which a recovery point proves a larger loss than announced.
func (r *run) checkComplete(ctx context.Context, l *catalog.Reader) {
	if !r.mayLeadAgain() || len(l.Running) > 0 || r.completeness(ctx) == nil {
		return
	}
	if text := r.stored.Lacks(ctx, r.topicOf(l), l.Log); text != "" {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.journal.Behind = append(r.journal.Behind, l.Name+": "+text)
	}
}

// checkNotUploaded notes committed records that the store lacks, unless a backup has announced such a
// loss, or a running replica has them. No restore brings back Kafka's internal topics.
func (r *run) checkNotUploaded(f catalog.Finding) {
	hasRecords := func(v *catalog.Volume) bool {
		isReplica := v != r.volume && !v.Clone() && v.Cluster == r.volume.Cluster && v.Has(f.Partition)
		return isReplica && (v.Running || v.HasBackup())
	}
	broker, _ := layout.Find(layout.Kafka, 0) // fails only for an unknown kind
	_, excluded := broker.Classify(f.Partition)
	if r.mayLeadAgain() && excluded != layout.InternalTopic && !r.volume.HasBackup() && !slices.ContainsFunc(r.catalog.Volumes(), hasRecords) {
		r.journal.Behind = append(r.journal.Behind, f.String())
	}
}

// checkTransactions notes a log that may lack its part of a transaction. The brokers upload independently,
// so the other partitions may have theirs.
func (r *run) checkTransactions(ctx context.Context, l *catalog.Reader) error {
	if !r.mayLeadAgain() {
		return nil
	}
	k := r.completeness(ctx)
	if k != nil && k.HasSurvivor(r.volume, l.Log) {
		return nil
	}

	split, err := hasTransactions(ctx, l)
	if split && k != nil && (k.HasEnded(ctx, r.topicOf(l), l.Log) || endsAt(k.Newest, l.Log)) {
		split, err = endsInTransaction(ctx, l) // its marker may have reached other partitions
	}
	if split {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.journal.Split = append(r.journal.Split, l.Name)
	}
	return err
}

// endsAt reports whether a log ends exactly at the cluster's last point, which may be nil. The restore of any
// log with a later transaction then reports that.
func endsAt(p *clusterstate.Point, l *catalog.Log) bool {
	if p == nil {
		return false
	}
	then, exists := p.Log(l.TopicID, catalog.NumberOf(l.Name))
	return exists && then.Growth == 0 && then.End == int64(l.End())
}

func endsInTransaction(ctx context.Context, l *catalog.Reader) (bool, error) {
	if l.Tail != nil { // otherwise the log has these findings already
		if err := l.Transactions.FindOpen(ctx); err != nil {
			return false, err
		}
	}
	return slices.ContainsFunc(l.Findings(), func(f catalog.Finding) bool { return f.Kind == catalog.OpenTransaction }), nil
}

var errTransactional = errors.New("the batch belongs to a transaction")

// hasTransactions reports whether a log has a transactional producer.
func hasTransactions(ctx context.Context, l *catalog.Reader) (bool, error) {
	if l.Tail == nil { // its open transactions were searched for
		return l.Transactions.InUse(), nil
	}
	if _, err := l.Transactions.OpenBefore(ctx, len(l.Segments)); err != nil {
		return false, err
	}
	mayHaveSome := func(part catalog.TailPart) bool { return !part.NoTransactions }
	if l.Transactions.InUse() || !slices.ContainsFunc(l.TailParts(), mayHaveSome) {
		return l.Transactions.InUse(), nil
	}

	err := l.ReadTail(ctx, transactionFinder{})
	if errors.Is(err, errTransactional) {
		return true, nil
	}
	return false, err
}

// transactionFinder fails with errTransactional at the first such batch. Each write is one whole batch.
type transactionFinder struct{}

func (transactionFinder) Write(batch []byte) (int, error) {
	h, err := kafka.ParseHeader(batch)
	if err == nil && h.Role != kafka.Outside {
		return 0, errTransactional
	}
	return len(batch), nil
}

// splitError says that the last transactions of some partitions may be partial.
func splitError(partitions []string) error {
	return fmt.Errorf("%w: the directory can be mounted, but the last transactions in partitions such as %s may be partial, "+
		"because no other replica is known to be running. To get each transaction whole or not at all, attach the topics to a new cluster instead "+
		"(docs/recover.md#a-lost-cluster)", ErrIncomplete, slices.Min(partitions))
}
