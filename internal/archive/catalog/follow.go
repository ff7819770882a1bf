package catalog

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/format/tail"
)

// A reader that follows a Kafka log opens one catalog after another. Between two of them most logs
// have not changed, or have only gained pieces, and both cases need no request.

// maxUnextendedAge is how long a log that cannot be extended stays valid without a change. It keeps
// its catalog in memory meanwhile, and a repair may have filled its gap.
const maxUnextendedAge = 5 * time.Minute

// fingerprint has hashes of what a catalog knows of a partition without a further request.
type fingerprint struct {
	chain  uint64 // all that decides the start, the lineage and the segments
	pieces uint64
}

// Follow is [Catalog.Log] for a reader that passes the result to [Catalog.Extend]. The query has
// neither a volume nor a seek. If earlier is an intact version of the log, and not nil, only the
// newest objects of a long log are listed.
func (c *Catalog) Follow(ctx context.Context, q Query, earlier *Log) (*Log, error) {
	sources := c.fingerprint(q.Name)
	q.following = earlier != nil && earlier.isIntact() && !q.IncludeRemoved
	l, err := c.Log(ctx, q)
	if err != nil {
		return nil, err
	}
	if l.Unlisted && !l.isIntact() {
		return c.Follow(ctx, q, nil)
	}

	l.sources = sources
	l.q.following = false // a retry must find all copies

	// The segments outlive this catalog, and must not keep its volumes in memory.
	for _, s := range l.Segments {
		s.forgetVolumes()
	}
	for _, p := range l.parts {
		if p.segment != nil {
			p.segment.forgetVolumes()
		}
	}
	return l, nil
}

func (s *Segment) forgetVolumes() {
	for _, c := range s.Copies {
		c.Owner, c.refs = nil, nil
	}
}

// isIntact reports whether the log is the newest version, and has all offsets up to its last
// upload.
func (l *Log) isIntact() bool {
	endsEarly := slices.ContainsFunc(l.Findings(), func(f Finding) bool { return f.Kind == NotUploaded })
	return l.firstStop() == nil && !endsEarly && !l.earlierVersion
}

// Extend returns this catalog's version of a followed log, without a request. The result has the
// same segments, and is only for reading. It is nil if more than the tail has changed.
func (c *Catalog) Extend(earlier *Log) *Log {
	sources := c.fingerprint(earlier.Name)
	if sources.chain != earlier.sources.chain {
		return nil
	}

	if earlier.isIntact() && !earlier.hasClones {
		l := c.withoutTail(earlier)
		l.sources = sources
		if l.continueTail(earlier) {
			return l
		}
	}

	if sources == earlier.sources && c.opt.Now.Sub(earlier.c.opt.Now) < maxUnextendedAge {
		return earlier
	}
	return nil
}

// withoutTail returns what a reader needs of another catalog's log, as a log of this catalog.
func (c *Catalog) withoutTail(l *Log) *Log {
	isStopped := func(v *Volume) bool {
		return !slices.ContainsFunc(l.Running, func(running *Volume) bool { return running.dir == v.dir })
	}
	return &Log{
		Name: l.Name, Layout: l.Layout, TopicID: l.TopicID, Start: l.Start, Limit: l.Limit,
		Segments: l.Segments, Next: l.Next, Compacted: l.Compacted, Unlisted: l.Unlisted,
		Running: slices.DeleteFunc(slices.Clone(c.volumes), isStopped),

		c: c, q: l.q, lineage: l.lineage, snapshots: l.snapshots, cleaning: l.cleaning,
		partsFrom: l.Next, findings: l.Findings(),
	}
}

// continueTail gives the log the pieces of its catalog. It reports whether they are all usable,
// have no gap, and reach at least as far as the tail of an earlier version.
func (l *Log) continueTail(earlier *Log) bool {
	for _, p := range earlier.parts {
		if p.segment != nil {
			l.parts = append(l.parts, p)
		}
	}
	cb := &chainBuilder{inventory: newInventory(l)}
	cb.findTails()
	cb.findParts(l.Next)

	end := reach(l.parts, l.Next)
	isUnused := func(p *part) bool { return p.lost != "" || p.next > end }
	if end < earlier.End() || slices.ContainsFunc(l.parts, isUnused) {
		return false
	}

	if end > l.Next {
		l.setTail([]span{{l.Next, end}})
	}
	return true
}

// fingerprint leaves out the high watermarks and the times of the volumes' own manifests and
// indexes, which change with every record of any partition.
func (c *Catalog) fingerprint(name string) fingerprint {
	chain, pieces := xxh3.New(), xxh3.New()
	for _, v := range c.volumes {
		if len(v.dirs[name]) > 0 || len(v.Findings) > 0 {
			fmt.Fprintln(chain, v.dir, v.Owner.Volume, v.Running, v.Clone(), v.Findings)
		}
		for _, d := range v.dirs[name] {
			v.describeDirectory(chain, name, d)
		}
		for _, r := range v.removals[name] {
			fmt.Fprintln(chain, r.object.Key, c.keeps(r))
		}

		for _, b := range v.backups {
			view := b.view.Load()
			for _, p := range view.byName[name] {
				fmt.Fprintln(chain, b.Location, b.earlier, p.TopicID, p.Epochs, p.Start, p.Uploaded, p.Removed)
				fmt.Fprintln(pieces, len(p.Pieces), p.Pieces[max(len(p.Pieces)-1, 0):], len(view.missing))
			}
			for _, r := range view.removals[name] {
				fmt.Fprintln(chain, r.TopicID, r.Removed, r.Start)
			}
		}
	}
	return fingerprint{chain.Sum64(), pieces.Sum64()}
}

func (v *Volume) describeDirectory(w io.Writer, name string, d *directory) {
	fmt.Fprintln(w, d.topicID, d.current, d.future, d.stray, d.logStart, d.checkpointed != nil, d.cleaned)
	if d.state != nil {
		fmt.Fprintln(w, d.state.start, d.state.epochs, d.state.compacted)
	}

	history := v.history[storefmt.HashPartition(d.topicID, name)]
	for _, o := range append(slices.Clip(history), v.manifests[d.inc]) {
		fmt.Fprintln(w, o.Key, o.Size, o.Modified.UnixNano())
	}
}

// Originals returns the key prefixes of the volumes that are neither clones nor in a copy of their
// bucket, by volume id.
func (c *Catalog) Originals() map[string]string {
	originals := map[string]string{}
	for _, v := range c.volumes {
		if v.originalDir == v.dir && !v.Clone() && len(v.manifests) > 0 {
			originals[v.Owner.Volume] = v.dir
		}
	}
	return originals
}

// BackedUp reports whether the backup of a volume covers a partition of the topic.
func (t Topic) BackedUp() bool {
	ofTopic := func(p *tail.Partition) bool { return p.TopicID == t.ID }
	for _, v := range t.Volumes {
		for _, b := range v.backups {
			view := b.view.Load()
			covers := func(number int32) bool { return slices.ContainsFunc(view.byName[t.PartitionName(number)], ofTopic) }
			if view.State != tail.Disabled && slices.ContainsFunc(t.Partitions, covers) {
				return true
			}
		}
	}
	return false
}
