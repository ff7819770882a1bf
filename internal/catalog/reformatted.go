package catalog

import "time"

// A log directory that is emptied and formatted for a new cluster remains the same volume. Of its
// former cluster, it still has a tail index, and the replicas that it keeps for backup.keep_deleted.

// isFormer reports whether the volume itself has written the index, for a cluster that it has left.
func (b *backup) isFormer(cluster string) bool {
	view := b.view.Load()
	return b.earlier && view.Volume == b.volume.Owner.Volume && view.Cluster == cluster
}

// FormerTails returns the records in the volume's backup of a cluster that it has left.
func (v *Volume) FormerTails(cluster string) (tails []Range) {
	for _, b := range v.backups {
		if !b.isFormer(cluster) {
			continue
		}
		for _, p := range b.view.Load().Partitions {
			if len(p.Pieces) > 0 {
				last := p.Pieces[len(p.Pieces)-1]
				tails = append(tails, Range{Partition: p.Name, TopicID: p.TopicID, From: p.Pieces[0].From, To: last.Next - 1})
			}
		}
	}
	return tails
}

// KeepsUntil returns until when the volume keeps the removed replicas of a cluster, or zero.
func (v *Volume) KeepsUntil(cluster string) (until time.Time) {
	for _, removals := range v.removals {
		for _, r := range removals {
			if r.cluster == cluster {
				until = latest(until, r.until)
			}
		}
	}
	return until
}
