package catalog

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/tail"
)

// FinalEnd returns the offset at which a partition has ended. ok is false unless that end was orderly: the
// broker of every replica has shut down cleanly and a round has followed, or every replica of a deleted topic
// has had its last round. The store must know at least as many replicas as the replication factor.
func (k *Completeness) FinalEnd(ctx context.Context, t Topic, number int32, factor int) (end uint64, ok bool) {
	name := t.PartitionName(number)
	replicas := 0
	for _, v := range t.Volumes {
		isMissing := t.replicaOn(v, name) != nil
		for _, b := range v.backups {
			for _, p := range b.view.Load().byName[name] {
				hasMoved := t.Deleted.IsZero() && !p.Removed.IsZero()
				if p.TopicID != t.ID || hasMoved {
					continue
				}
				if !p.Final || (p.Removed.IsZero() && !k.staysStopped(ctx, v, b)) {
					return 0, false
				}

				end = max(end, p.Watermark)
				replicas++
				isMissing = false
			}
		}
		if isMissing {
			return 0, false
		}
	}

	if k.Newest != nil { // a broker may have continued without its backup
		if then, _ := k.Newest.Log(t.ID, number); then.End > int64(end) {
			return 0, false
		}
	}
	return end, replicas >= max(factor, 1)
}

// stopDelay is how long after its last round a mount may report the broker's stop, or its own end.
const stopDelay = 2 * time.Minute

// staysStopped reports whether nothing shows that a broker has started again since a tail index was written.
func (k *Completeness) staysStopped(ctx context.Context, v *Volume, b *backup) bool {
	index := b.view.Load()
	if b.earlier {
		return index.State == tail.Unmounted
	}

	stopped := k.brokerStopped(ctx)(v)
	if stopped.IsZero() && v.Unmounted {
		stopped = k.lastWrite(v)
	}
	return !stopped.IsZero() && stopped.Sub(index.at.date()) <= stopDelay
}
