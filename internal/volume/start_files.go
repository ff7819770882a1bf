package volume

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

// writeStartFile writes the start file of a segment that is about to be evicted, if it needs one. If
// the disk is full, it returns the file's content as pending, to be written after the eviction has
// freed space.
func (e *eviction) writeStartFile(ctx context.Context) (pending []byte, err error) {
	f := e.s.File
	broker := e.table.Broker()
	name, ok := backing.StartName(e.name)
	rec, uploaded := f.Record()
	if !ok || !uploaded || broker.Kind() != layout.Kafka {
		return nil, nil
	}
	dir, err := e.disk.OpenDir(e.p.dir)
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	offsets := e.startFiles.OpenTransactions(dir, e.p.Name(), e.p.unsettledStarts(e.bounds)).LookupsIn(rec)
	if len(offsets) == 0 {
		return nil, nil
	}
	content, err := e.buildStartFile(ctx, dir, rec, offsets)
	if content == nil {
		return nil, err
	}
	f.ensureUse().read.Invalidate() // the cached object may say that there is no start file
	err = e.disk.Step("evict:start", func() error { return durable.WriteFile(dir, name, content, 0o644) })
	if linux.NoSpace(err) {
		return content, nil
	}
	if err == nil {
		e.p.noteLookups(f, offsets)
	}
	return nil, err
}

// buildStartFile returns the content of a start file that has no other bytes than the object. It
// returns nil without an error for a repair that has to do without.
func (e *eviction) buildStartFile(ctx context.Context, dir int, rec marker.Marker, offsets []uint64) ([]byte, error) {
	f := e.s.File
	path := join(e.p.Path(), e.name)

	if e.damaged != nil {
		if e.cache == nil {
			return nil, nil
		}
		content, err := e.reader.FetchStartFile(ctx, dir, readerFile{f}.segment(rec, newLink(e.p.dir, e.name), true), offsets)
		if err != nil {
			e.log.Warn("the next broker startup will need the store for a segment", "segment", path, "err", err)
		}
		return content, nil
	}

	content, err := e.startFiles.BuildLocal(dir, rec, linux.Reader(e.fd), offsets)
	if err == nil {
		return content, nil
	}

	// The fault is either in the segment or in its index.
	f.mu.RLock()
	compared := f.transferInfo().compared == f.changes.Load()+1
	f.mu.RUnlock()
	if !compared && !errors.Is(err, segment.ErrIndex) {
		if found, err := e.damage.examine(ctx, e.p, e.s, true); found != intact {
			return nil, cmp.Or(err, refuse(status.ReasonChanged))
		}
	}
	e.startFiles.WarnNoIndex(path, err)
	return nil, refuse(status.ReasonStartFile)
}

// writePendingStartFile writes a start file for which the disk had no space before the segment was
// truncated. If that fails, the broker's startup reads these ranges from the store.
func (e *eviction) writePendingStartFile(content []byte) {
	f := e.s.File
	dir, err := e.disk.OpenDir(e.p.dir)
	if err == nil {
		defer unix.Close(dir)
		name, _ := backing.StartName(e.name)
		err = e.disk.Step("evict:start", func() error { return durable.WriteFile(dir, name, content, 0o644) })
		f.ensureUse().read.Invalidate()
	}
	if err != nil {
		e.log.Warn("the next broker startup will need the store for a segment", "segment", join(e.p.Path(), e.name), "err", err)
	}
}

// noteLookups records the offsets for which the start file of f was made.
func (p *Partition) noteLookups(f *File, offsets []uint64) {
	f.ensureRare().lookups.Store(&offsets)
	if len(offsets) > 0 {
		p.hasLookups.Store(true)
	}
}

// savedLookups returns the offsets that noteLookups has recorded during this mount.
func (f *File) savedLookups() []uint64 {
	rare := f.rare()
	if rare == nil || rare.lookups.Load() == nil {
		return nil
	}
	return *rare.lookups.Load()
}

// UpdateStartFiles saves the parts of the partition's remote segments that Kafka reads because of
// open transactions, and removes those that are no longer needed. An eviction saves them too, so
// the store is needed only after a restore, a seeding, a DeleteRecords request, or an eviction by an
// earlier version. bounds is the result of [Table.Bounds].
func (tr *Transfers) UpdateStartFiles(ctx context.Context, p *Partition, bounds layout.Bounds) error {
	broker := tr.table.Broker()
	tally, _ := p.Survey()
	if broker == nil || broker.Kind() != layout.Kafka || tr.cache == nil || tally.Segments == 0 {
		return nil
	}
	dir, err := tr.disk.OpenDir(p.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	transactions := tr.startFiles.OpenTransactions(dir, p.Name(), p.unsettledStarts(bounds))
	if !p.hasLookups.Swap(false) && !transactions.Any() {
		return nil
	}
	for _, s := range p.Segments() {
		offsets := transactions.LookupsIn(s.Record)
		if len(offsets) > 0 {
			p.hasLookups.Store(true)
		}
		if s.State != Remote || slices.Equal(offsets, s.File.savedLookups()) {
			continue
		}
		failed := tr.updateStartFile(ctx, p, dir, s, offsets)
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
func (tr *Transfers) updateStartFile(ctx context.Context, p *Partition, dir int, s Segment, offsets []uint64) error {
	f := s.File
	logLink := newLink(p.dir, s.Name())
	var content []byte
	if len(offsets) > 0 {
		var err error
		content, err = tr.reader.FetchStartFile(ctx, dir, readerFile{f}.segment(s.Record, logLink, true), offsets)
		if err != nil {
			return err
		}
	}
	f.mu.RLock() // keeps the broker from renaming or deleting the segment
	defer f.mu.RUnlock()
	if f.state != Remote || *f.rec != s.Record || !slices.Contains(f.links, logLink) {
		return nil
	}
	name, _ := backing.StartName(logLink.name)
	old, _ := durable.ReadFile(dir, name, int64(len(content))) // an unreadable file is replaced
	var err error
	switch {
	case content == nil:
		tr.startFiles.Remove(dir, logLink.name)
	case !bytes.Equal(old, content):
		err = durable.WriteFile(dir, name, content, 0o644)
	}
	if err == nil {
		f.ensureUse().read.Invalidate()
		p.noteLookups(f, offsets)
	}
	return err
}
