package attach

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/txn"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachdir"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// parallel is the number of partitions, brokers or groups that are handled at the same time.
const parallel = 16

// maxRetries limits how often a log is queried again without the copies that proved unusable.
const maxRetries = 3

const remoteNotAttached = "records that are only in Kafka's own remote storage are not attached"

// resolved is what the store has of one partition.
type resolved struct {
	attachdir.Range
	extent     catalog.Extent
	absent     bool            // the store has no log of the partition
	cut        bool            // the store has later records, which --until excludes
	knownEnd   uint64          // the highest offset that the store shows the source to have reached
	firstSize  int64           // of the first segment, in bytes
	compacted  bool            // the log cleaner may have rewritten the log
	remote     bool            // earlier records are in Kafka's own remote storage
	running    bool            // a replica's mount has a recent heartbeat
	skips      bool            // the source's log lacked offsets, although it is not compacted
	notices    []string        // the findings that are not among the Losses
	cleaned    bool            // the log cleaner may have removed records of this version of the log
	leadingGap catalog.Finding // the gap with which the log begins, or zero

	checkpointed uint64 // an offset below which Kafka's checkpoint shows that it has no records
	removedLater bool   // records before Start may have been removed only after --until

	fromHistory bool        // see [attachplan.Partition.FromHistory]
	window      *txn.Window // the transactions at the recovery point, if they were read
}

// readLogs decides the range of every partition.
func (g *generator) readLogs(ctx context.Context) error {
	var mu sync.Mutex
	var done, total int64
	for _, d := range g.drafts {
		d.logs = make([]resolved, d.source.partitionCount())
		total += int64(len(d.logs))
	}
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for _, d := range g.drafts {
		for number := range d.logs {
			group.Go(func() error {
				log, err := g.readLog(groupCtx, d.source, int32(number))
				mu.Lock()
				defer mu.Unlock()
				d.logs[number] = log
				if isDamage(err) {
					d.problems = append(d.problems, err.Error())
					err = nil
				}
				done++
				g.target.progress("reading the store", done, total)
				return err
			})
		}
	}
	if err := group.Wait(); err != nil {
		return fmt.Errorf("%s: %w", g.Source.URL, err)
	}
	encrypts := g.targetEncrypts(ctx)
	sharesKeys := g.sharesKeys(ctx)
	for _, d := range g.drafts {
		slices.Sort(d.problems)
		if !sharesKeys {
			d.copyEncrypted()
		}
		g.planPartitions(d)
		hasUnencrypted := func(r resolved) bool { return r.Unencrypted > 0 }
		if encrypts && g.references() && slices.ContainsFunc(d.logs, hasUnencrypted) {
			g.remark(d.Name, "segments that were uploaded without encryption are referenced, and stay unencrypted; "+
				"only an attach to another bucket encrypts them")
		}
	}
	return nil
}

// targetEncrypts reports whether the target's mounts may encrypt, according to the command's own
// settings. Active fails only if those name an identity.
func (g *generator) targetEncrypts(ctx context.Context) bool {
	return slices.ContainsFunc(append([]Store{g.Source}, g.target.Stores...), func(s Store) bool {
		key, err := s.Store.ActiveName(ctx)
		return key != "" || err != nil
	})
}

// references reports whether the target's mounts can reference the source's shared objects.
func (g *generator) references() bool {
	return !slices.ContainsFunc(g.target.Stores, func(s Store) bool { return s.bucket() != g.Source.bucket() })
}

// sharesKeys reports whether the target's stores have all keys of the source.
func (g *generator) sharesKeys(ctx context.Context) bool {
	for _, key := range g.Source.Store.Keys().Loaded() {
		for _, s := range g.target.Stores {
			if _, err := s.Store.Keys().Lookup(ctx, key.Name()); err != nil {
				return false
			}
		}
	}
	return true
}

// copyEncrypted accounts for a target that copies the encrypted segments, because it lacks their keys.
func (d *draft) copyEncrypted() {
	for i := range d.logs {
		r := &d.logs[i]
		r.Private += r.Shared - r.Unencrypted
		r.Shared = r.Unencrypted
	}
}

// partitionCount returns the number of partitions that the topic is known to have had.
func (c *candidate) partitionCount() (n int32) {
	if len(c.Partitions) > 0 {
		n = c.Partitions[len(c.Partitions)-1] + 1
	}
	if c.saved != nil {
		n = max(n, min(c.saved.Partitions, catalog.MaxPartitions))
	}
	return n
}

func (g *generator) readLog(ctx context.Context, c *candidate, number int32) (resolved, error) {
	if _, stored := slices.BinarySearch(c.Partitions, number); !stored {
		loss := "the store has no log of this partition; it was never uploaded, or tiering is off for the topic"
		start, _, _ := g.offsetsAtPoint(c, number)
		empty := attachdir.Range{Start: start, First: start, End: start, Losses: []string{loss}}
		return resolved{absent: true, extent: c.Extent(number, nil), Range: empty}, nil
	}
	if g.point != nil {
		return g.readLogAt(ctx, c, number)
	}
	q := c.logQuery(number)
	q.IncludeRemoved = g.IncludeRemoved
	return g.query(ctx, c, number, q)
}

// logQuery returns a query like that of a mount, which must find the same segments.
func (c *candidate) logQuery(number int32) catalog.AttachQuery {
	q := catalog.AttachQuery{Partition: c.Partition(number)}
	if int(number) < len(c.logs) {
		q.Point = c.logs[number]
	}
	return q
}

// query returns what the store has for a query of one of a topic's partitions.
func (g *generator) query(ctx context.Context, c *candidate, number int32, q catalog.AttachQuery) (r resolved, err error) {
	var last *catalog.Reader
	err = g.readRetrying(ctx, q, func(l *catalog.Reader) (err error) {
		last = l
		r, err = g.resolve(ctx, l)
		return err
	})
	if last == nil {
		return r, err
	}

	g.checkComplete(ctx, c, last.Log, &r)
	r.extent = c.Extent(number, last.Log)
	r.extent.End = r.End
	if last.Kafka().Overwritten {
		r.PointEpoch = &q.Point.Epoch
	}
	return r, err
}

// readRetrying passes the log of a query to read, and does so again without the copies that prove unusable.
func (g *generator) readRetrying(ctx context.Context, q catalog.AttachQuery, read func(*catalog.Reader) error) error {
	l, err := g.catalog.OpenLog(ctx, q)
	for try := 0; err == nil; try++ {
		err = read(l)
		if try == maxRetries || !l.CanRetry(err) {
			return err
		}
		l, err = l.Retry(ctx)
	}
	return err
}

// checkComplete adds the loss of a log that ends earlier than it should. A log that ends at a point does not.
func (g *generator) checkComplete(ctx context.Context, c *candidate, l *catalog.Log, r *resolved) {
	if g.point != nil || r.cut || l.Limit > 0 || len(r.Losses) > 0 {
		return
	}
	if text := g.stored.Lacks(ctx, c.Topic, l); text != "" {
		r.Losses = append(r.Losses, text)
	}
}

// resolve returns the range of a log that ends before its first gap or conflict.
func (g *generator) resolve(ctx context.Context, l *catalog.Reader) (r resolved, err error) {
	r = resolved{knownEnd: max(l.Watermark, l.End()), compacted: l.Compacted, remote: l.Kafka().RemoteStart != nil, running: len(l.Running) > 0}
	r.cleaned = l.Kafka().CleanedTo > 0
	r.removedLater = !g.Until.IsZero() && !g.IncludeRemoved && !r.remote && l.DeletedSince(g.Until)
	if entry, ok := l.Kafka().CheckpointEntry(l.Start); ok {
		r.checkpointed = entry
	}
	losses := catalog.Losses(l.Findings())
	if len(losses) > 0 && losses[0].Kind == catalog.Gap && losses[0].From <= l.Start {
		r.leadingGap = losses[0]
	}
	l.TruncateAtGap()
	r.Range, err = g.target.resolve(ctx, l, g.Until)
	if err != nil {
		return r, err
	}
	r.cut = r.End < l.End()
	r.firstSize = r.Local
	if len(l.Segments) > 0 {
		r.firstSize = l.Segments[0].Size
	}
	for _, f := range l.Findings() {
		// A restored replica fetches pending records from the leader. An attached topic cannot.
		switch loses := f.Kind.Severity() == catalog.Loss || f.Kind == catalog.Pending; {
		case r.cut && f.From > r.End:
		case loses:
			r.Losses = append(r.Losses, f.Text)
		default:
			r.notices = append(r.notices, f.Text)
			r.skips = r.skips || f.Kind == catalog.Skipped
		}
	}
	return r, nil
}

// planPartitions fills in the partitions of a topic, except for their replicas.
func (g *generator) planPartitions(d *draft) {
	var losses []string
	for number, r := range d.logs {
		p := g.planPartition(int32(number), r)
		for _, text := range r.Losses {
			losses = append(losses, d.SourceDir(p.Number)+": "+text)
		}
		if r.remote {
			g.topicShortfall(d.Name, remoteNotAttached)
		}
		if r.skips {
			g.topicShortfall(d.Name, "offsets are missing in a log that is not compacted; the records after them are attached")
		}
		if r.removedLater {
			g.remark(d.Name, "records that Kafka has removed since --until are not attached; --include-removed adds those that backup.history keeps")
		}
		if r.running && !r.cut && d.source.Deleted.IsZero() {
			g.remark(d.Name, "a source broker has a recent heartbeat; records that it stores from now on are not attached")
		}
		d.Partitions = append(d.Partitions, p)
	}
	g.checkUntil(d)
	if len(losses) > 0 && !g.acceptsLoss(d.Name) {
		d.problems = append(d.problems, listSome(losses, "; ")+"; --accept-loss attaches the topic anyway, and ends each log before its first gap or conflict")
	}
}

func (g *generator) planPartition(number int32, r resolved) attachplan.Partition {
	p := attachplan.Partition{
		Number: number, Start: int64(r.Start), End: int64(r.End), Compaction: r.Compaction, Absent: r.absent,
		CopiedBytes: r.Shared + r.Private + r.Local, Findings: slices.Concat(r.Losses, r.notices), Aborts: r.Aborts, Commits: r.Commits,
		PointEpoch: r.PointEpoch, FromHistory: r.fromHistory,
	}
	if r.End > r.Start {
		p.FirstSegmentBytes, p.FirstSegmentTime = r.firstSize, max(0, r.Oldest.UnixMilli())
	}
	if g.references() {
		p.ReferencedBytes, p.CopiedBytes = r.Shared, r.Private+r.Local
	}
	if !r.cut {
		p.KnownEnd = int64(r.knownEnd)
	}
	return p
}

// checkUntil finds out whether --until excludes all records of a topic.
func (g *generator) checkUntil(d *draft) {
	var oldest time.Time
	for _, r := range d.logs {
		if r.End > r.Start {
			return
		}
		if !r.Excluded.IsZero() && (oldest.IsZero() || r.Excluded.Before(oldest)) {
			oldest = r.Excluded
		}
	}
	text := "--until excludes all records, because the oldest batch is from " + oldest.UTC().Format(time.RFC3339Nano)
	switch {
	case oldest.IsZero():
	case g.acceptsLoss(d.Name):
		g.remark(d.Name, "%s", text)
	default:
		d.problems = append(d.problems, text+"; choose a later time, or attach an empty topic with --accept-loss")
	}
}

// isDamage reports whether an error concerns the objects of one partition rather than the store.
func isDamage(err error) bool {
	return errors.Is(err, catalog.ErrUnusable) || errors.Is(err, kafka.ErrCorrupt)
}
