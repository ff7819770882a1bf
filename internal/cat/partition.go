package cat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/txn"
)

// maxPending is how many bytes of a partition may wait in memory for the marker of a transaction.
// Beyond that, a second stream looks for the marker.
const maxPending = 2 * blockSize

var (
	errEndReached = errors.New("the partition has reached its end time or end offset")
	errOpen       = errors.New("a transaction has no marker")
)

// readPartition prints one partition. It closes found once it has the partition's log, or has failed.
// The error ends all partitions.
func (j *job) readPartition(ctx context.Context, q catalog.ReadQuery, number int32, found chan<- struct{}) (Partition, error) {
	if ctx.Err() != nil {
		close(found)
		return Partition{}, ctx.Err()
	}
	var undecoded Undecoded
	r := &partitionReader{
		job: j, printer: j.newPrinter(ctx, number, &undecoded),
		since: max(ceilMillis(j.Since), 0), until: ceilMillis(j.Until),
	}
	q.KeepHoles = j.EndOffset > 0   // a hole in a range that the user has named is a failure
	q.StopsAtGap = j.Since.IsZero() // --since skips older gaps
	if j.Offset != nil {
		q.From = *j.Offset
	}
	if j.Past == nil { // otherwise the query must find the version of the log that attach would
		q.IncludeRemoved = j.IncludeRemoved
		q.Seek.Time = r.since * 1000
		if j.Offset != nil {
			q.Seek = catalog.Seek{Offset: *j.Offset}
		}
		q.Seek.TrustManifests = true
	}
	l, err := j.catalog.OpenLog(ctx, q)
	close(found)
	if err != nil {
		return Partition{}, err
	}
	p := Partition{Number: number, Name: l.Name, Stored: true}
	if err = r.read(ctx, l, &p); l.Unlisted && errors.As(err, new(partitionError)) {
		err = r.readListed(ctx, q, &p, err)
	}
	l = r.log
	if err == nil && j.Past == nil && j.EndOffset == 0 { // the reader has reached the end of the store
		err = j.lacks(ctx, l.Log)
	}
	// An error of the output comes first: the lines before a failure are then incomplete as well.
	err = cmp.Or(r.printer.finish(), err)
	p.Undecoded = undecoded
	p.Findings = slices.DeleteFunc(l.Findings(), func(f catalog.Finding) bool {
		return f.To < r.from || j.beyondEnd(f.From) || stops(f)
	})
	p.Findings = slices.Concat(r.remote, p.Findings, slices.Compact(r.notices))
	switch skipped := r.skipped(); {
	case errors.As(err, new(partitionError)):
		p.Err = err
	case err != nil && !errors.Is(err, errEndReached):
		return p, fmt.Errorf("%s: %w", l.Name, err)
	case skipped != nil:
		p.Err = partitionErrorf("offsets %d to %d are missing in a log that is not compacted; the later records were read", skipped.From, skipped.To)
	case !j.readsFromStart() || j.Until.IsZero() || !l.DeletedSince(j.Until) || len(r.remote) > 0:
	case r.printed == 0 && p.Open == nil:
		advice := cmp.Or(l.Kafka().HistoryHint, "; choose a later time")
		p.Err = partitionErrorf("no record is older than --until, but the offsets below %d were deleted, and may have been older%s", l.Start, advice)
	case !j.IncludeRemoved:
		text := fmt.Sprintf("the offsets below %d are not printed, and may have been deleted only after --until%s", l.Start, l.Kafka().HistoryHint)
		p.Findings = append(p.Findings, catalog.Finding{Kind: catalog.UnknownStart, Partition: l.Name, To: l.Start - 1, Text: text})
	}
	return p, nil
}

// readsFromStart reports whether each partition is read from its first record.
func (j *job) readsFromStart() bool { return j.Offset == nil && j.Since.IsZero() }

// beyondEnd reports whether [Options.EndOffset] excludes an offset.
func (j *job) beyondEnd(offset uint64) bool { return j.EndOffset > 0 && offset >= j.EndOffset }

// ceilMillis rounds a time up to milliseconds.
func ceilMillis(t time.Time) int64 { return t.Add(time.Millisecond - 1).UnixMilli() }

// stops reports whether a finding is a gap or a conflict. That includes a gap that a running replica
// has yet to fill.
func stops(f catalog.Finding) bool {
	return f.Kind.Severity() == catalog.Loss || f.Kind == catalog.Pending
}

// firstLoss returns the first gap or conflict that affects offsets from the given one on, or nil.
func firstLoss(l *catalog.Reader, from uint64) *catalog.Finding {
	for _, f := range l.Findings() {
		if stops(f) && f.To >= from {
			return &f
		}
	}
	return nil
}

// partitionReader is the state of one partition.
type partitionReader struct {
	job     *job
	log     *catalog.Reader
	printer printer

	from, end    uint64 // the wanted offsets; end is exclusive
	since, until int64  // in milliseconds; since is 0 after the first record
	printed      uint64 // the offset after the last printed record; 0 before the first
	sparse       sparseness
	notices      []catalog.Finding
	remote       []catalog.Finding // about wanted records that are in Kafka's own remote storage

	transactions *transactions // nil if they do not matter
	pending      []*chunk      // the batches that are not printed yet
	pendingBytes int
	// lookAheadStream is the second stream, whose next batch is at or after lookAheadOffset.
	lookAheadStream func() (*chunk, error, bool)
	stopLookAhead   func()
	lookAheadOffset uint64
}

// readListed continues after a failure in a log whose objects were not all listed. A full listing
// finds other copies, or shows which offsets are missing.
func (r *partitionReader) readListed(ctx context.Context, q catalog.ReadQuery, p *Partition, failure error) error {
	q.Seek.TrustManifests = false
	l, err := r.job.catalog.OpenLog(ctx, q)
	if err != nil {
		return err
	}
	if r.printed > 0 && (l.Compacted || l.Start > r.printed || l.End() < r.printed) {
		return failure
	}
	r.pending = nil
	r.pendingBytes = 0
	r.lookAheadStream = nil
	return r.read(ctx, l, p)
}

// read prints the wanted offsets that are not printed yet, up to the first gap or conflict.
func (r *partitionReader) read(ctx context.Context, l *catalog.Reader, p *Partition) error {
	r.log, p.End, p.Watermark = l, l.End(), l.Watermark
	if l.Limit > 0 {
		p.End = min(p.End, l.Limit)
	}
	r.from = r.log.Start
	if r.job.Offset != nil {
		r.from = *r.job.Offset
	}
	r.from = max(r.from, r.printed)
	if start, _ := l.Kafka().StartOffset(); r.from < start {
		return partitionErrorf("--offset %d is below the log start offset %d; the records before that were deleted%s", r.from, start, l.Kafka().HistoryHint)
	} else if r.job.beyondEnd(start) {
		return partitionErrorf("--end-offset %d is not above the log start offset %d; the records before that were deleted", r.job.EndOffset, start)
	}
	if r.printed == 0 {
		r.remote = r.wantedRemote(ctx)
	}
	r.from = max(r.from, l.Start)
	r.sparse = sparseness{next: r.from}
	requested := r.from
	if r.since > 0 {
		r.from = min(skipOlder(r.log.Log, r.from, r.since), r.log.FirstMissing(r.from, r.since*1000))
	}
	loss := firstLoss(r.log, r.from)
	r.end = p.End
	if loss != nil {
		r.end = min(r.end, loss.From)
	} else if requested > p.End {
		return partitionErrorf("--offset %d is beyond the store's end offset %d", requested, p.End)
	}
	if !r.job.Uncommitted && r.log.Layout == layout.Kafka {
		r.transactions = newTransactions()
	}
	err := r.readBatches(ctx)
	switch open := errors.Is(err, errOpen); {
	case err != nil && !open:
		return err
	case loss != nil && !open && r.job.beyondEnd(loss.From):
	case loss != nil && loss.Kind == catalog.Gap && loss.To+1 < p.End && r.job.visit == nil:
		return partitionErrorf("%s; `--partition %d --offset %d` continues after the gap", loss.Text, p.Number, loss.To+1)
	case loss != nil:
		return partitionErrorf("%s", loss.Text)
	case open:
		p.Open = new(max(r.transactions.open.First(), r.from))
		return cmp.Or(r.checkOpenCompacted(*p.Open), r.checkOpenUntil(*p.Open))
	case r.job.EndOffset > p.End:
		return partitionErrorf("--end-offset %d is beyond the store's end offset %d", r.job.EndOffset, p.End)
	}
	return nil
}

// checkOpenUntil fails if an open transaction holds back records before [Options.Until]. A later run for the
// following period would skip them too.
func (r *partitionReader) checkOpenUntil(open uint64) error {
	if r.job.Until.IsZero() || r.pending[0].batches[0].FirstTimestamp >= r.until*1000 {
		return nil
	}
	return partitionErrorf("the transaction at offset %d began before --until, and has not ended in the store; try again later", open)
}

// skipped returns the first range of wanted offsets that the brokers' logs lack too, or nil. A log with
// compacted batches has an explanation for them.
func (r *partitionReader) skipped() *catalog.Finding {
	for _, f := range r.log.Findings() {
		wanted := f.To >= r.from && f.From < r.printed
		if f.Kind == catalog.Skipped && wanted && !r.sparse.cleaned {
			return &f
		}
	}
	return nil
}

// wantedRemote returns the finding about the records before the log, unless none of them is wanted.
func (r *partitionReader) wantedRemote(ctx context.Context) []catalog.Finding {
	l := r.log
	if l.Kafka().RemoteStart == nil || (r.job.Offset != nil && *r.job.Offset >= l.Start) {
		return nil
	}
	// After an error the time is zero, and the read of the records reports it.
	if oldest, _, _ := l.Times(ctx); !oldest.IsZero() && oldest.UnixMilli() < r.since {
		return nil
	}
	return slices.DeleteFunc(l.Findings(), func(f catalog.Finding) bool { return f.Kind != catalog.RemoteStorage })
}

// readBatches fails with errOpen if a transaction has no marker before the end.
func (r *partitionReader) readBatches(ctx context.Context) error {
	r.stopLookAhead = func() {}
	defer func() { r.stopLookAhead() }()
	main := &stream{job: r.job, log: r.log, next: r.from, end: r.end, since: r.since, unusable: r.noteBadCopy}
	for c, err := range main.chunks(ctx) {
		if err != nil {
			return err
		}
		r.pending, r.pendingBytes = append(r.pending, c), r.pendingBytes+c.footprint()
		err = r.advance(c)
		for err == nil && r.pendingBytes > maxPending {
			err = r.lookAhead(ctx, main.log)
		}
		if err != nil {
			return err
		}
	}
	for len(r.pending) > 0 {
		if err := r.endUnmarked(ctx, main.log); err != nil {
			return err
		}
	}
	return nil
}

// endUnmarked is called when no marker follows. It prints the transactions that were committed all
// the same, and fails with errOpen at the first other one. With [Options.Past], it aborts those.
func (r *partitionReader) endUnmarked(ctx context.Context, l *catalog.Reader) error {
	t := r.transactions
	unmarked, err := txn.DecideUnmarked(ctx, l, t.open, r.end)
	if errors.Is(err, catalog.ErrUnusable) {
		return partitionErrorf("%w", err)
	}
	if err != nil {
		return err
	}

	t.open, t.mayHideKeys = unmarked.Open, unmarked.MayHideKeys
	if r.job.Past != nil {
		t.abortOpen()
	} else if len(unmarked.Kept) == 0 {
		return errOpen
	}
	return r.advance(&chunk{})
}

func (r *partitionReader) noteBadCopy(s *catalog.Segment, cause error) {
	text := fmt.Sprintf("a copy of offsets %d to %d is unusable, so another one was tried: %v", s.Start, s.End, cause)
	r.notices = append(r.notices, catalog.Finding{Kind: catalog.BadObject, Partition: r.log.Name, From: s.Start, To: s.End, Text: text})
}

// lookAhead reads the next chunk beyond the pending ones only for its markers.
func (r *partitionReader) lookAhead(ctx context.Context, l *catalog.Reader) error {
	if scanned := r.transactions.scanned; r.lookAheadStream == nil || r.lookAheadOffset < scanned {
		r.stopLookAhead()
		ahead := &stream{job: r.job, log: l, next: scanned, end: r.end}
		r.lookAheadStream, r.stopLookAhead = iter.Pull2(ahead.chunks(ctx))
	}
	c, err, ok := r.lookAheadStream()
	if !ok {
		return r.endUnmarked(ctx, l)
	} else if err != nil {
		return err
	}
	defer c.release()
	r.lookAheadOffset = c.batches[len(c.batches)-1].Last + 1
	return r.advance(c)
}

// advance applies the markers of a chunk, and prints the pending batches whose outcome is known.
func (r *partitionReader) advance(latest *chunk) (err error) {
	stable := uint64(math.MaxUint64)
	if r.transactions != nil {
		err = r.transactions.observe(latest)
		stable = r.transactions.stable()
		r.transactions.markers.DropBefore(r.sparse.next) // the earlier batches are printed
	}
	for len(r.pending) > 0 {
		c := r.pending[0]
		for ; len(c.batches) > 0 && c.batches[0].Last < stable; c.batches = c.batches[1:] {
			if err := r.print(c, c.batches[0]); err != nil {
				return err
			}
			if r.job.beyondEnd(c.batches[0].Last + 1) {
				return errEndReached
			}
		}
		if len(c.batches) > 0 && r.job.beyondEnd(c.batches[0].Base) {
			return errEndReached
		}
		if len(c.batches) > 0 {
			break
		}
		r.pending[0] = nil
		r.pending, r.pendingBytes = r.pending[1:], r.pendingBytes-c.footprint()
		c.release()
	}
	return cmp.Or(r.printer.flush(), err)
}

// print prints the wanted records of a batch.
func (r *partitionReader) print(c *chunk, b segment.Batch) error {
	if r.job.beyondEnd(b.Base) {
		return errEndReached
	}
	if r.log.Layout == layout.Iggy {
		return decodeIggy(c.bytes(b), b, r.take)
	}
	r.sparse.observe(b)
	if r.transactions != nil && r.transactions.hides(c, b) {
		return nil
	}
	err := r.job.inflater.decodeKafka(c.bytes(b), r.take)
	if errors.Is(err, errMalformed) || errors.As(err, new(tooLargeError)) {
		return partitionErrorf("offsets %d to %d cannot be decoded: %w", b.Base, b.Last, err)
	}
	return err
}

func (r *partitionReader) take(rec *record) error {
	switch {
	case rec.offset < r.from, r.since > 0 && rec.timestamp < r.since:
		return nil
	case r.job.beyondEnd(rec.offset):
		return errEndReached
	case !r.job.Until.IsZero() && rec.timestamp >= r.until:
		r.warnUntilCompacted(rec.offset)
		return errEndReached
	}
	r.since = 0
	r.printed = rec.offset + 1
	return r.printer.add(rec)
}
