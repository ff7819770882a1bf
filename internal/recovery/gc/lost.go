package gc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
)

// deletedUpload is an upload that a plan deletes.
type deletedUpload struct {
	stem  string // its keys without their suffixes
	dir   string // the path of the partition's directory, as its keys have it
	start uint64 // its base offset
}

// findLost sets p.Lost.
func (p *Plan) findLost(ctx context.Context, s *survey, uploads []deletedUpload) (err error) {
	p.Lost, err = s.lostRanges(ctx, uploads)
	if errors.Is(err, remote.ErrNewerObject) {
		p.Refusal = fmt.Errorf("%w: %w; use that version", ErrNewerVersion, err)
		return nil
	}
	for _, v := range p.Reformatted {
		p.Lost = append(p.Lost, v.tails...)
	}
	return err
}

// logID identifies a log among those of topics with the same name.
type logID struct{ partition, topicID string }

// lostRanges returns the offsets that the logs have now, and would lack without the uploads, and without
// the packs and manifests of the removed volumes.
func (s *survey) lostRanges(ctx context.Context, uploads []deletedUpload) ([]catalog.Range, error) {
	known := slices.DeleteFunc(s.removed(), func(v *catalog.Volume) bool { return s.catalog.Volume(v.Name) == nil })
	deletion := catalog.Deletion{Volumes: known, Partitions: map[string]bool{}, Referrers: s.referrers()}
	for _, v := range s.volumes {
		for _, o := range slices.Concat(v.own.packs, v.own.manifests) {
			deletion.Objects = append(deletion.Objects, o.key)
		}
	}
	byPartition := map[string][]deletedUpload{}
	for _, u := range uploads {
		name, err := s.catalog.PartitionOf(ctx, u.dir, u.stem)
		if err != nil {
			return nil, err
		}
		deletion.Objects = append(deletion.Objects, u.stem)
		deletion.Partitions[name] = true
		byPartition[name] = append(byPartition[name], u)
	}

	var all []catalog.Range
	starts := map[logID]uint64{}
	hasLog := map[string]bool{} // by partition name
	inLog := map[string]bool{}  // by stem
	err := s.catalog.PreviewDeletion(ctx, deletion, func(l *catalog.Log, lost []catalog.Range) {
		all = append(all, lost...)
		id := logID{l.Name, l.TopicID}
		starts[id] = max(starts[id], l.Kafka().RemovedBelow)
		hasLog[l.Name] = hasLog[l.Name] || len(l.Segments) > 0 || l.Start > 0
		for _, segment := range l.Segments {
			for _, c := range segment.Copies {
				inLog[c.Stored().Stem] = true
			}
		}
	})
	if err != nil {
		return nil, err
	}

	// Uploads without a log belong to a broker other than Kafka, or their metadata is lost.
	for name, uploads := range byPartition {
		uploads = slices.DeleteFunc(uploads, func(u deletedUpload) bool { return inLog[u.stem] })
		if !hasLog[name] && len(uploads) > 0 {
			first := slices.MinFunc(uploads, func(a, b deletedUpload) int { return cmp.Compare(a.start, b.start) })
			all = append(all, catalog.Range{Partition: name, From: first.start, To: catalog.Unbounded})
		}
	}
	return splitRemoved(joinRanges(all), starts), nil
}

// joinRanges sorts ranges, and joins those of one log that overlap or are adjacent. The offsets 0 to 99,
// 50 to 149 and 150 to 199 become 0 to 199.
func joinRanges(ranges []catalog.Range) (joined []catalog.Range) {
	slices.SortFunc(ranges, catalog.Range.Compare)
	for _, r := range ranges {
		n := len(joined) - 1
		sameLog := n >= 0 && joined[n].Partition == r.Partition && joined[n].TopicID == r.TopicID
		if sameLog && r.From <= joined[n].To+1 {
			joined[n].To = max(joined[n].To, r.To)
		} else {
			joined = append(joined, r)
		}
	}
	return joined
}

// splitRemoved marks the offsets that are below the start of their log. If the log starts at 120, the
// offsets 0 to 199 become 0 to 119, which are removed, and 120 to 199.
func splitRemoved(ranges []catalog.Range, starts map[logID]uint64) (split []catalog.Range) {
	for _, r := range ranges {
		start := starts[logID{r.Partition, r.TopicID}]
		if r.From < start {
			removed := r
			removed.To = min(r.To, start-1)
			removed.Removed = true
			split = append(split, removed)
			r.From = start
		}
		if r.From <= r.To {
			split = append(split, r)
		}
	}
	return split
}
