package catalog

import (
	"context"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore"
)

// For backup.history, the store keeps the segments and pieces that Kafka has removed. A query that
// reaches below the log start offset uses them. To all other queries, a history manifest is evidence of
// that offset, and says which uploads need no request.

// sources are the replicas of a partition, together with its history.
type sources struct {
	*replicaSet
	history
}

// history has what backup.history says about a partition.
type history struct {
	histories     []*historyManifest
	atRemovals    []*report       // the state of a replica at each removal
	removedTails  []*tailReplica  // they have only pieces
	keptPieces    map[uint64]bool // the first offsets of the wanted pieces whose period is not over
	historyEpochs []kafka.Epochs  // those that Kafka has trimmed, or lost
	historyHint   string          // see [KafkaLog.HistoryHint]

	removedSegments []uint64 // the base offsets of the segments that an operator has removed
	retainedFrom    uint64   // the highest log start offset that the history ascribes to a broker
}

// readHistory is the stage that adds the history to the replicas.
func readHistory(ctx context.Context, set *replicaSet) (*sources, error) {
	src := &sources{replicaSet: set, history: history{keptPieces: map[uint64]bool{}}}
	if err := src.findHistory(ctx); err != nil {
		return nil, err
	}
	if src.q.fallback {
		src.removedTails = append(src.removedTails, src.replacedTails()...)
	}
	return src, nil
}

// historyManifest is one history manifest of the queried partition.
type historyManifest struct {
	*bucket.FinalManifest
	volume  *Volume
	object  objstore.Info
	problem *Finding
}

// removedAt returns the time from which the period of the i-th upload counts.
func (h *historyManifest) removedAt(i int) time.Time {
	if i < len(h.History.Times) {
		return h.History.Times[i]
	}
	return h.Removed
}

// findHistory reads the partition's history manifests, and collects its removed pieces.
func (src *sources) findHistory(ctx context.Context) error {
	var all []*historyManifest
	for _, v := range src.c.volumes {
		src.findRemovedPieces(v)
		for _, o := range v.history[bucket.HashPartition(src.topicID, src.q.name)] {
			isReplica := src.mayUse(v) && !src.clones[v]
			if (v == src.q.volume || isReplica) && src.q.unusable[o.Key] == "" {
				all = append(all, &historyManifest{volume: v, object: o})
				src.setHistoryHint()
			}
		}
	}
	err := each(ctx, all, func(ctx context.Context, h *historyManifest) (err error) {
		h.FinalManifest, h.problem, err = readManifest[bucket.FinalManifest](ctx, src.c.opt.Store, h.object)
		return err
	})
	for _, h := range all {
		if h.problem != nil && src.q.includeRemoved {
			src.add(h.problem.Kind, 0, Unbounded, "%s", h.problem.Text)
		}
		if h.FinalManifest == nil || h.History == nil {
			continue
		}
		if topicIn(h.Manifest.Files) != src.topicID || !(&removal{cluster: h.Cluster}).inCluster(src.q.cluster) {
			continue
		}
		src.histories = append(src.histories, h)
		if !h.History.Cleaned {
			state := &report{at: stamp{h.Removed, h.object.Modified}, start: h.LogStart, epochs: epochsIn(h.Manifest.Files), atRemoval: true}
			src.noteManualRemoval(h)
			src.atRemovals = append(src.atRemovals, state)
		}
		if src.q.floor() != Unbounded {
			for _, list := range h.History.TrimmedEpochs {
				src.historyEpochs = append(src.historyEpochs, kafka.ParseEpochList(list))
			}
		}
	}
	return err
}

// findRemovedPieces collects the wanted pieces from the history in a volume's tail indexes.
func (src *sources) findRemovedPieces(v *Volume) {
	for _, b := range v.backups {
		view := b.view.Load()
		for _, r := range view.removals[src.q.name] {
			if r.TopicID != src.topicID || len(r.Pieces) == 0 || !src.mayUseBackup(b, view) {
				continue
			}
			src.setHistoryHint()
			wanted := src.q.includeRemoved || src.q.keepStart
			if r.Cleaned {
				wanted = src.q.usesVersions()
			}
			if !wanted {
				continue
			}
			if len(r.LostEpochs) > 0 && src.q.point.End > 0 {
				src.historyEpochs = append(src.historyEpochs, r.LostEpochs)
			}
			src.removedTails = append(src.removedTails, &tailReplica{Partition: &tail.Partition{Pieces: r.Pieces, Replaced: r.Replaced}, backup: b, view: view})
			deleted := src.q.unusable[b.PackKey(r.Pieces[0].Pack)] == whyDeleted
			if !deleted && src.c.stillKeeps(r.Removed, r.Until.Sub(r.Removed)) {
				src.keptPieces[r.Pieces[0].From] = true
			}
		}
	}
}

// setHistoryHint sets [KafkaLog.HistoryHint] for a partition that has a history.
func (src *sources) setHistoryHint() {
	if !src.q.includeRemoved {
		src.historyHint = "; backup.history may have them, and `cat` and `attach` read it with --include-removed"
	}
}

// stillKeeps reports whether the period of something in the history is not over. What is about to expire
// does not count, because the replicas remove their segments at different times, and the next records
// may be gone already.
func (c *Catalog) stillKeeps(removed time.Time, period time.Duration) bool {
	return c.opt.Now.Sub(removed) < period-min(period/10, 15*time.Minute)
}

// reports returns all that the manifests and the tail indexes say about the replicas' logs.
func (src *sources) reports() []*report {
	all := slices.Concat(src.removed, src.atRemovals)
	for _, r := range src.replicas {
		all = append(all, r.reports...)
		if r.state != nil && r.logStart > r.state.start {
			all = append(all, &report{at: r.state.at, start: r.logStart, epochs: r.state.epochs})
		}
	}
	for _, t := range src.tails {
		all = append(all, &report{at: t.view.at, start: t.Start, epochs: t.epochs})
	}
	return all
}

// replacedTails returns the replaced pieces of the tails and of the wanted history.
func (src *sources) replacedTails() (all []*tailReplica) {
	for _, t := range slices.Concat(src.tails, src.removedTails) {
		all = append(all, &tailReplica{Partition: &tail.Partition{Pieces: t.Replaced}, backup: t.backup, view: t.view, epochs: t.epochs, replaced: true})
	}
	return all
}
