package catalog

import (
	"context"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
)

// Continued reports whether the partition of a replica that volume v has removed continued on a
// running volume, which means that the replica has only moved. uploaded is then the offset below
// which the running replicas have deleted every record, or stored it in a segment or a tail. If needsHistory
// is set, a deleted segment counts only if the backup.history of a running volume has its records.
//
// A volume whose broker is down also lists a deleted topic. The evidence is therefore a later leader
// epoch, which every reassignment that removes a replica begins, or another log directory of the
// same broker. After a manual removal, the volume's own new directory is evidence too, but no log
// that has other records at the same offsets.
func (c *Catalog) Continued(ctx context.Context, v *Volume, final *bucket.FinalManifest, needsHistory bool) (moved bool, uploaded uint64, err error) {
	if !slices.ContainsFunc(c.volumes, func(other *Volume) bool { return other.Has(final.Manifest.Path) }) {
		return false, 0, nil // spares a deleted topic the requests for its history
	}

	topicID := topicIn(final.Manifest.Files)
	epochs := epochsIn(final.Manifest.Files)
	epoch := epochs.Last().Epoch
	kept := Unbounded
	if needsHistory {
		kept, err = c.historyEnd(ctx, final)
		if err != nil {
			return false, 0, err
		}
	}
	var pieces []*part
	for _, other := range c.volumes {
		if !other.Running || other.Clone() || other.Cluster != v.Cluster || !other.Heartbeat.After(final.Removed) {
			continue
		}
		for _, d := range other.dirs[final.Manifest.Path] {
			if !d.current || d.stray || d.future || d.topicID != topicID || d.state == nil {
				continue
			}
			overwrites := divergence(epochs, d.state.epochs, final.Manifest.Compacted) < max(final.Watermark, final.Manifest.Next)
			if final.Manual && (overwrites || len(d.state.epochs) == 0) {
				continue
			}
			rebuilt := final.Manual && other == v
			later := epoch != kafka.NoEpoch && d.state.epochs.Last().Epoch > epoch
			otherLogDir := other.sameNode(v) && !other.sameLogDir(v)
			moved = moved || later || otherLogDir || rebuilt
			m, _, err := readManifest[bucket.Manifest](ctx, c.opt.Store, other.manifests[d.inc])
			if err != nil {
				return false, 0, err
			}
			deleted := max(d.state.start, d.logStart)
			uploaded = max(uploaded, min(deleted, kept))
			if m != nil && firstBaseOffset(m) <= kept {
				uploaded = max(uploaded, m.Next)
			}
			pieces = append(pieces, other.currentPieces(final.Manifest.Path, topicID)...)
		}
	}
	slices.SortFunc(pieces, compareParts)
	return moved, reach(pieces, uploaded), nil
}

// currentPieces returns the offsets that the store has in the tail of one of the volume's replicas.
func (v *Volume) currentPieces(name, topicID string) (parts []*part) {
	for _, b := range v.backups {
		view := b.view.Load()
		for _, p := range view.byName[name] {
			if b.earlier || p.TopicID != topicID || !p.Removed.IsZero() {
				continue
			}
			for _, piece := range p.Pieces {
				if !view.missing[piece.Pack] {
					parts = append(parts, &part{span: span{piece.From, piece.Next}})
				}
			}
		}
	}
	return parts
}

// historyEnd returns the first offset of a removed replica that is in no running volume's history.
func (c *Catalog) historyEnd(ctx context.Context, final *bucket.FinalManifest) (uint64, error) {
	req := c.newRequest(query{name: final.Manifest.Path, cluster: final.Cluster, includeRemoved: true}, layout.Kafka)
	src, err := readHistory(ctx, &replicaSet{request: req, topicID: topicIn(final.Manifest.Files)})
	if err != nil {
		return 0, err
	}
	var parts []*part
	for _, h := range src.histories {
		if !h.volume.Running || h.History.Cleaned {
			continue
		}
		for _, rec := range h.Manifest.Records {
			parts = append(parts, &part{span: span{rec.Start, rec.End + 1}})
		}
	}
	for _, t := range src.removedTails {
		if !t.backup.volume.Running || t.backup.earlier {
			continue
		}
		for _, piece := range t.Pieces {
			parts = append(parts, &part{span: span{piece.From, piece.Next}})
		}
	}
	slices.SortFunc(parts, compareParts)
	return reach(parts, max(final.LogStart, firstBaseOffset(&final.Manifest))), nil
}
