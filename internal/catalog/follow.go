package catalog

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/bucket"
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

// followed is what [Catalog.Extend] needs to know of a reader.
type followed struct {
	state     fingerprint // zero unless the reader is a result of [Catalog.Follow]
	hasClones bool        // the log's manifests have revealed a volume as a clone
}

// Follow is [Catalog.OpenLog] for a reader that passes the result to [Catalog.Extend]. The query has
// neither a volume nor a seek. If earlier is an intact version of the log, and not nil, only the
// newest objects of a long log are listed.
func (c *Catalog) Follow(ctx context.Context, read ReadQuery, earlier *Reader) (*Reader, error) {
	q := read.rules()
	current := c.fingerprint(q.name)
	q.following = earlier != nil && earlier.isIntact() && !q.includeRemoved
	l, err := c.OpenLog(ctx, q)
	if err != nil {
		return nil, err
	}
	if l.Unlisted && !l.isIntact() {
		return c.Follow(ctx, read, nil)
	}

	l.followed.state = current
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
	endsEarly := slices.ContainsFunc(l.findings, func(f Finding) bool { return f.Kind == NotUploaded })
	return firstStop(l.findings) == nil && !endsEarly && !l.kafka.version.earlier
}

// Extend returns this catalog's version of a followed log, without a request. The result has the
// same segments, and is only for reading. It is nil if more than the tail has changed.
func (c *Catalog) Extend(earlier *Reader) *Reader {
	current := c.fingerprint(earlier.Name)
	if current.chain != earlier.followed.state.chain {
		return nil
	}

	if earlier.isIntact() && !earlier.followed.hasClones {
		if l := c.withCurrentTail(earlier); l != nil {
			r := c.newReader(earlier.q, l)
			r.Unlisted = earlier.Unlisted
			r.followed.state = current
			return r
		}
	}

	if current == earlier.followed.state && c.opt.Now.Sub(earlier.c.opt.Now) < maxUnextendedAge {
		return earlier
	}
	return nil
}

// withCurrentTail returns what a reader needs of another catalog's log, with the pieces of this catalog.
// It returns nil unless they are all usable, have no gap, and reach as far as the earlier tail.
func (c *Catalog) withCurrentTail(earlier *Reader) *Log {
	set := &replicaSet{request: c.newRequest(earlier.q, earlier.Layout), topicID: earlier.TopicID}
	set.findTails()
	src := &sources{replicaSet: set}

	isPiece := func(p *part) bool { return p.segment == nil }
	parts := slices.DeleteFunc(slices.Clone(earlier.parts), isPiece)
	parts = append(parts, src.pieceParts(earlier.Next, earlier.kafka.Epochs, earlier.Compacted)...)
	slices.SortStableFunc(parts, compareParts)

	end := reach(parts, earlier.Next)
	isUnused := func(p *part) bool { return p.lost != "" || p.next > end }
	if end < earlier.End() || slices.ContainsFunc(parts, isUnused) {
		return nil
	}

	chain := Chain{
		Start: earlier.Start, Segments: earlier.Segments, Next: earlier.Next, Compacted: earlier.Compacted,
		parts: parts, partsFrom: earlier.Next,
	}
	if end > chain.Next {
		chain.setTail([]span{{chain.Next, end}})
	}

	isStopped := func(v *Volume) bool {
		return !slices.ContainsFunc(earlier.Running, func(running *Volume) bool { return running.dir == v.dir })
	}
	return &Log{
		Name: earlier.Name, Layout: earlier.Layout, TopicID: earlier.TopicID, Limit: earlier.Limit, Chain: chain,
		Running:  slices.DeleteFunc(slices.Clone(c.volumes), isStopped),
		kafka:    KafkaLog{Epochs: earlier.kafka.Epochs, snapshots: earlier.kafka.snapshots, version: earlier.kafka.version},
		findings: earlier.Findings(),
	}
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

	history := v.history[bucket.HashPartition(d.topicID, name)]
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
