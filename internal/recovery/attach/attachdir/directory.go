package attachdir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/marker"
)

const (
	// These estimate the disk space, in bytes, of the small files of a directory and of a segment.
	perDirectory = 256 << 10
	perSegment   = 4 * 4096
)

// errChanged reports that the store no longer has what the plan was made from.
var errChanged = errors.New("the source has changed since the plan was generated; generate a new plan")

// directory is one partition of a plan, with the log from which it is built.
type directory struct {
	*request
	attachplan.Entry
	bounds

	log          *catalog.Reader // empty if the plan takes nothing from the store
	whole, local []piece
	key          *codec.Key // the active key of the mount's store, or nil
	// foreign has the plain digests of the segments whose keys the mount's store lacks, by their keyed digests.
	foreign map[marker.Digest]marker.Digest
}

func newDirectory(r *request, e attachplan.Entry) *directory {
	b := bounds{uint64(e.Partition.Start), uint64(e.Partition.End), noTimeLimit}
	empty := &catalog.Reader{Log: &catalog.Log{Layout: layout.Kafka}}
	return &directory{request: r, Entry: e, bounds: b, log: empty, foreign: map[marker.Digest]marker.Digest{}}
}

// load finds the partition's log. clone is the only volume that has the topic, or nil.
func (d *directory) load(ctx context.Context, c *catalog.Catalog, clone *catalog.Volume) error {
	if d.Partition.Absent || d.start == d.end {
		return nil
	}
	source := catalog.Partition{Name: d.SourceDir(), TopicID: d.Topic.SourceID, Cluster: d.plan.Source.Cluster, Volume: clone}
	q := catalog.AttachQuery{Partition: source, Start: &d.start}
	if d.plan.UsesHistory() || d.Partition.FromHistory {
		q.IncludeRemoved = true
		q.End = d.end
	}
	if epoch := d.Partition.PointEpoch; epoch != nil {
		q.Point = clusterstate.Log{End: d.Partition.End, Epoch: *epoch}
	}
	l, err := c.OpenLog(ctx, q)
	if err != nil {
		return err
	}
	return d.use(ctx, l)
}

// use makes l the directory's log. It fails unless l has the plan's whole range.
func (d *directory) use(ctx context.Context, l *catalog.Reader) error {
	for _, f := range catalog.Losses(l.Findings()) {
		if f.From < d.end && f.To >= d.start { // even an accepted loss is outside the plan's range
			return fmt.Errorf("%s: %w", f.Text, errChanged)
		}
	}
	if l.End() < d.end {
		return fmt.Errorf("%s has no records of %s from offset %d, and the plan ends at %d: %w", d.plan.Source.Store, l.Name, l.End(), d.end, errChanged)
	}
	if err := checkCompaction(ctx, l, d.Partition); err != nil {
		return err
	}
	d.log = l
	d.whole = nil
	d.local = nil
	for _, p := range pieces(l, d.bounds) {
		if p.whole(d.bounds) {
			d.whole = append(d.whole, p)
		} else {
			d.local = append(d.local, p)
		}
	}
	return nil
}

// space returns an upper estimate of the directory's size on the disk, in bytes.
func (d *directory) space() int64 {
	n := int64(perDirectory)
	for _, p := range d.whole {
		n += perSegment + 3*p.segment.Copies[0].Marker.IndexSize // with the time index
	}
	for _, p := range d.local {
		n += perSegment + p.size + p.size/100
	}
	return n
}

// build creates the directory. It uses other copies of the segments that turn out to be unusable.
func (d *directory) build(ctx context.Context) error {
	review := func(l *catalog.Reader) (*catalog.Reader, error) { return l, d.use(ctx, l) }
	_, err := d.Volume.Seeder.Build(ctx, d.log, seed.BuildOptions{Adjust: d.adjust, Review: review})
	return err
}

func (d *directory) shift() kafka.Shift { return kafka.Shift(d.plan.Shift) }

// adjust turns the request for the source's log into that for the new partition.
func (d *directory) adjust(ctx context.Context, _ *catalog.Reader, r *seed.Request) error {
	if err := checkSpace(d.Volume, d.space()); err != nil {
		return err
	}
	if err := d.prepareKeys(ctx); err != nil {
		return err
	}
	m := r.Manifest
	m.Next = uint64(d.Partition.AttachedEnd())
	m.Empty = slices.DeleteFunc(slices.Clone(m.Empty), func(start uint64) bool {
		return start <= d.start || start >= d.end
	})
	m.Files = map[string][]byte{
		bucket.LeaderEpochFile: kafka.FormatEpochs(kafka.Epochs{{Epoch: 0, Start: d.start}}),
		segment.FormatBaseOffset(m.Next) + bucket.SnapshotSuffix: kafka.EmptySnapshot(),
	}
	records := make(bucket.Markers, len(d.whole))
	origins := make([]bucket.Registration, len(d.whole))
	for i, p := range d.whole {
		records[i] = d.plainMarker(m.Records[p.index])
		origins[i].Shift = r.Origins[p.index].Shift.Then(d.shift())
		origins[i].SourceEnd = d.end
		if d.source.Own && !d.isForeign(p) {
			origins[i].Shared = r.Origins[p.index].Shared
		}
		if origins[i].Shared == "" && d.key != nil && !remote.IsEncrypted(records[i]) {
			records[i] = remote.EncryptedMarker(records[i], d.key)
		}
	}
	m.Records = records
	*r = seed.Request{
		Mode: seed.ModeAttach,
		Name: d.Dir(), Manifest: m, Origins: origins, Sidecars: d.sidecars, OnSegment: d.progress.step,
		Attach:    backing.Attachment{Plan: d.plan.ID, Digest: d.digest, End: m.Next},
		CopySlots: d.copySlots,
		Reserve:   func(ctx context.Context, i int) (func(), error) { return d.reserve(ctx, d.whole[i]) },
		Copy: func(ctx context.Context, i int, to remote.Segment) error {
			d.progress.step()
			return d.copySegment(ctx, d.whole[i], to)
		},
		Local: func(o seed.Options, dir int) error { return d.writeLocal(ctx, o, dir) },
	}
	return nil
}

// steps returns how often the directory advances the progress, at most.
func (d *directory) steps() int64 {
	n := int64(1 + len(d.whole))
	for _, p := range d.whole {
		if !d.source.Own || !seed.Referenceable(p.segment.Copies[0]) {
			n++
		}
	}
	return n
}

// reserve waits for the memory that the index files of a piece need.
func (d *directory) reserve(ctx context.Context, p piece) (release func(), err error) {
	return d.Volume.Seeder.Indexes.Reserve(ctx, p.sidecarMemory(), nil)
}

// reserveLong is reserve for a step that may also transfer a segment.
func (d *directory) reserveLong(ctx context.Context, p piece) (release func(), err error) {
	return d.Volume.Seeder.Indexes.ReserveLong(ctx, p.sidecarMemory())
}

// sidecars returns the index files of a whole segment, as the new topic has them.
func (d *directory) sidecars(ctx context.Context, i int) (map[string][]byte, error) {
	p := d.whole[i]
	files, err := d.log.Sidecars(ctx, p.index)
	if err != nil {
		return nil, err
	}
	files = maps.Clone(files)
	delete(files, bucket.SnapshotSuffix)
	if index, ok := files[bucket.TxnIndexSuffix]; ok {
		files[bucket.TxnIndexSuffix], err = d.shift().TxnIndex(index)
		if err != nil {
			return nil, fmt.Errorf("segment %d: %w", p.base, err)
		}
	}
	return files, nil
}

// writeLocal writes all segments that are neither markers nor the active one.
func (d *directory) writeLocal(ctx context.Context, o seed.Options, dir int) error {
	lowest := d.end // base offset; the transaction markers or the active segment begin there
	if len(d.whole) > 0 {
		lowest = d.whole[0].base
	}
	for _, p := range d.local {
		written, err := d.writePiece(ctx, o, dir, p)
		if err != nil {
			return err
		}
		if len(written.Starts) > 0 {
			lowest = min(lowest, written.Starts[0])
		}
		if last := len(d.whole) == 0 || p.base > d.whole[len(d.whole)-1].base; last && p == d.local[len(d.local)-1] {
			if err := d.checkEnded(written.Open); err != nil {
				return err
			}
		}
	}
	if lowest > d.start { // compaction has removed the first records, and a new log starts at its first segment
		if err := o.WriteEmpty(dir, d.start); err != nil {
			return err
		}
	}
	return d.writeMarkers(o, dir)
}

// writePiece writes the selected batches of a piece as local segments.
func (d *directory) writePiece(ctx context.Context, o seed.Options, dir int, p piece) (written seed.Written, err error) {
	release, err := d.reserveLong(ctx, p) // without a snapshot, segments are replayed
	if err != nil {
		return written, err
	}
	open, err := p.openBefore(ctx, d.bounds)
	release()
	if err != nil {
		return written, fmt.Errorf("find the transactions that are open at offset %d: %w", p.base, err)
	}
	open = slices.Clone(open)
	for i := range open {
		open[i].ProducerID = d.shift().ProducerID(open[i].ProducerID)
	}
	tried := false
	err = p.read(ctx, d.bounds, func(s *selection) (err error) {
		if tried { // the damaged copy may have left files of any name, so the directory is built again
			return catalog.ErrUnusable
		}
		tried = true
		written, err = o.WriteStream(dir, seed.Stream{Open: open, Compacted: true, Base: max(p.base, d.start), Write: func(w io.Writer) error {
			_, err := io.Copy(w, d.shift().Reader(s))
			return err
		}})
		return err
	})
	return written, err
}

// ended returns the transactions that the plan aborts and then those that it commits, with the new
// topic's producer ids.
func (d *directory) ended() (all []kafka.Transaction) {
	for _, t := range slices.Concat(d.Partition.Aborts, d.Partition.Commits) {
		all = append(all, kafka.Transaction{
			ProducerID: d.shift().ProducerID(t.ProducerID), ProducerEpoch: t.ProducerEpoch, CoordinatorEpoch: t.CoordinatorEpoch, FirstOffset: uint64(t.FirstOffset),
		})
	}
	return all
}

// checkEnded fails if the plan would leave a transaction open, whose records consumers would then
// take for committed ones.
func (d *directory) checkEnded(open []kafka.Transaction) error {
	ended := d.ended()
	for _, t := range open {
		sameProducer := func(a kafka.Transaction) bool { return a.ProducerID == t.ProducerID }
		if t.FirstOffset >= d.start && !slices.ContainsFunc(ended, sameProducer) {
			return fmt.Errorf("the plan does not abort the transaction that began at offset %d and is open at its end; generate a new plan", t.FirstOffset)
		}
	}
	return nil
}

// writeMarkers writes the transaction markers as a segment of their own. It depends only on the
// plan, so it is the same on all replicas.
func (d *directory) writeMarkers(o seed.Options, dir int) error {
	ended := d.ended()
	if len(ended) == 0 {
		return nil
	}
	var batches []byte
	for i, t := range ended {
		marker := kafka.AbortBatch
		if i >= len(d.Partition.Aborts) {
			marker = kafka.CommitBatch
		}
		batches = append(batches, marker(t, d.end+uint64(i), d.plan.Created.UnixMilli())...)
	}
	_, err := o.WriteStream(dir, seed.Stream{Open: ended, Write: func(w io.Writer) error {
		_, err := w.Write(batches)
		return err
	}})
	return err
}
