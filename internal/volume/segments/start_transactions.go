package segments

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/broker/kafkalog"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/segment"
)

// A producer snapshot has the first offset of each open transaction, but not its position. Kafka
// therefore looks up the oldest such offset when it opens a log, and again in every append, under
// the log's lock. If the transaction began before the log start, Kafka looks up the log start
// instead, which retention moves from one segment to the next. The start files of Kafka's segments
// have the pages that these lookups read.

// logStartFile is Kafka's checkpoint of the log start offsets that are inside a segment.
const logStartFile = "log-start-offset-checkpoint"

// startFileTimeout is how long the download of one start file may take.
const startFileTimeout = 30 * time.Second

// openTransactions is what determines Kafka's lookups in one partition.
type openTransactions struct {
	open     []kafkalog.Transaction // ascending by first offset
	logStart uint64                 // 0 unless the checkpoint has an entry
}

// lookupsIn returns the offsets that Kafka may look up in a segment, in ascending order.
func (t openTransactions) lookupsIn(rec marker.Record) (offsets []uint64) {
	for _, open := range t.open {
		offset := max(open.FirstOffset, t.logStart, rec.Start)
		if offset <= rec.End {
			offsets = append(offsets, offset)
		}
	}
	return slices.Compact(offsets)
}

// readSnapshot returns the transactions that are open at the base offset of a segment.
func readSnapshot(dir int, start uint64) ([]kafkalog.Transaction, error) {
	snapshot, err := durable.ReadFile(dir, segment.Stem(start)+".snapshot", maxIndex)
	if err != nil {
		return nil, err
	}
	return kafkalog.OpenTransactions(snapshot)
}

// openTransactions returns the transactions that Kafka may find open after a restart or a
// truncation. It reads the oldest snapshot to which Kafka may go back, and like Kafka it skips
// snapshots that are missing or damaged.
func (p *Partition) openTransactions(dir int, bounds layout.Bounds) (t openTransactions) {
	for _, start := range p.unsettledStarts(bounds) {
		var err error
		t.open, err = readSnapshot(dir, start)
		if err == nil {
			break
		}
	}
	if len(t.open) > 0 {
		checkpoint, _ := p.v.readCheckpoint(logStartFile) // without it, Kafka uses the first segment
		starts, _ := layout.ParseCheckpoint(checkpoint)
		t.logStart = starts[p.Name()]
	}
	return t
}

// unsettledStarts returns the base offsets of the last segments, which log recovery or a truncation
// may still reach.
func (p *Partition) unsettledStarts(bounds layout.Bounds) (starts []uint64) {
	bounds = layout.IgnoreCompaction(bounds)
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	for i, s := range slices.Backward(p.segments) {
		starts = append(starts, s.start)
		followsRemote := i > 0 && p.segments[i-1].tallied.size > 0
		if followsRemote || bounds.Evictable(p.name, s.start) == "" {
			break
		}
	}
	slices.Reverse(starts)
	return starts
}

// lookupRanges returns the ranges that Kafka reads to find offsets in a segment, as far as they fit
// into a start file. The earliest transaction comes first, and matters most.
func lookupRanges(index []byte, log io.ReaderAt, rec marker.Record, offsets []uint64) (ranges []layout.Range, err error) {
	found, err := kafkalog.Segment{Log: log, Size: rec.Size, Base: rec.Start, Index: index}.LookupRanges(offsets)
	budget := int64(backing.MaxStart)
	for _, r := range found {
		r.Length = min(r.Length, budget)
		budget -= r.Length
		if r.Length > 0 {
			ranges = append(ranges, layout.Range(r))
		}
	}
	return ranges, err
}

// noteLookups records the offsets for which the start file of f was made.
func (p *Partition) noteLookups(f *File, offsets []uint64) {
	f.ensureUse().lookups.Store(&offsets)
	if len(offsets) > 0 {
		p.hasLookups.Store(true)
	}
}

// savedLookups returns the offsets that noteLookups has recorded during this mount.
func (f *File) savedLookups() []uint64 {
	use := f.use.Load()
	if use == nil || use.lookups.Load() == nil {
		return nil
	}
	return *use.lookups.Load()
}

// UpdateStartFiles saves the parts of the partition's remote segments that Kafka reads because of
// open transactions, and removes those that are no longer needed. An eviction saves them too, so
// the store is needed only after a restore, a seeding, a DeleteRecords request, or an eviction by an
// earlier version. bounds is the result of [Volume.Bounds].
func (p *Partition) UpdateStartFiles(ctx context.Context, bounds layout.Bounds) error {
	v, broker := p.v, p.v.Broker()
	tally, _ := p.Survey()
	if broker == nil || broker.Kind() != layout.Kafka || v.opt.Cache == nil || tally.Segments == 0 {
		return nil
	}
	dir, err := v.openDir(p.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	transactions := p.openTransactions(dir, bounds)
	if !p.hasLookups.Swap(false) && len(transactions.open) == 0 {
		return nil
	}
	for _, s := range p.Segments() {
		offsets := transactions.lookupsIn(s.Record)
		if len(offsets) > 0 {
			p.hasLookups.Store(true)
		}
		if s.State != Remote || slices.Equal(offsets, s.File.savedLookups()) {
			continue
		}
		failed := p.updateStartFile(ctx, dir, s, offsets)
		if failed == nil {
			continue
		}
		err = cmp.Or(err, fmt.Errorf("%s: %w", join(p.Path(), s.Name()), failed))
		if ctx.Err() != nil || errors.Is(failed, context.DeadlineExceeded) || errors.Is(failed, objstore.ErrTransient) {
			break // the other segments would fail too
		}
	}
	return err
}

// updateStartFile replaces the start file of a remote segment with one for these offsets, or
// removes it if there are none.
func (p *Partition) updateStartFile(ctx context.Context, dir int, s Segment, offsets []uint64) error {
	v := p.v
	f := s.File
	home := link{p.dir, s.Name()}
	var content []byte
	if len(offsets) > 0 {
		ctx, cancel := context.WithTimeout(ctx, startFileTimeout)
		defer cancel()
		err := f.withAnyCopy(ctx, s.Record, waitingRead{}, func(from marker.Record) error {
			object, err := f.cacheObject(from, sidecarLocation{home, f.trustsSidecars(sidecarLocation{home, true}, from)})
			if err != nil {
				return err
			}
			saved := v.startFiles.pagesOf(s.Record, sidecarLocation{home, true})
			content, err = v.newStartFile(dir, s.Record, v.remoteLog(ctx, object, saved), offsets)
			return err
		})
		if err != nil {
			return err
		}
	}
	f.mu.RLock() // keeps the broker from renaming or deleting the segment
	defer f.mu.RUnlock()
	if f.state != Remote || f.rec != s.Record || !slices.Contains(f.links, home) {
		return nil
	}
	name, _ := backing.StartName(home.name)
	old, _ := durable.ReadFile(dir, name, int64(len(content))) // an unreadable file is replaced
	var err error
	switch {
	case content == nil:
		v.startFiles.remove(dir, home.name)
	case !bytes.Equal(old, content):
		err = durable.WriteFile(dir, name, content, 0o644)
	}
	if err == nil {
		f.ensureUse().object.Store(nil)
		p.noteLookups(f, offsets)
	}
	return err
}

// remoteLog reads a remote segment from its start file, or else through the cache, which verifies
// the bytes.
type remoteLog struct {
	ctx    context.Context
	cache  *chunkcache.Cache
	object chunkcache.Object
	saved  *startPages // may be nil
}

func (v *Volume) remoteLog(ctx context.Context, object chunkcache.Object, saved *startPages) remoteLog {
	object.RandomAccess = true
	object.Cold = func() bool { return true }
	return remoteLog{ctx, v.opt.Cache, object, saved}
}

func (l remoteLog) ReadAt(p []byte, off int64) (int, error) {
	if l.saved != nil && l.saved.readAt(p, off) {
		return len(p), nil
	}
	if err := l.cache.ReadAt(l.ctx, l.object, p, off); err != nil {
		return 0, err
	}
	return len(p), nil
}
