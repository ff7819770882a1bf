package volume

import (
	"cmp"
	"context"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/status"
)

// Repair evicts a damaged segment to its object, and restores its index files. Unlike [Transfers.Evict],
// it ignores the broker's checkpoints and the state of the other segments, because the file is of no use
// to the broker. Afterwards the kernel has neither the file's pages nor its size.
//
// Repair examines the suspect first, and returns false if that is not damaged. It fails with a
// [*Refused] if the segment must stay local, as does one that is not [Suspect.Repairable], or that is not
// [Suspect.Corrupt] unless an operator has requested the repair.
func (tr *Transfers) Repair(ctx context.Context, s Suspect, requested bool) (repaired bool, err error) {
	found, err := tr.damage.examine(ctx, s.Partition, s.Segment, true)
	if err != nil || !found.isDamage() {
		return false, err
	}
	err = tr.evict(ctx, &eviction{p: s.Partition, s: s.Segment, requested: requested})
	return err == nil, err
}

// CheckRepair predicts the result of a requested [Transfers.Repair].
func (d *Damage) CheckRepair(ctx context.Context, s Suspect) (repaired bool, err error) {
	if err := cmp.Or(d.Examine(ctx, s), d.Compare(ctx, s.File)); err != nil {
		return false, err
	}
	s, _ = d.Describe(s.File)
	if !s.Damaged {
		return false, nil
	}
	err = s.refusal(true)
	return err == nil, err
}

// refusal returns why a damaged segment must not be repaired, or nil.
func (s Suspect) refusal(requested bool) error {
	switch {
	case s.Disputed:
		return refuse(status.ReasonDisputed)
	case !s.Corrupt && !requested:
		return refuse(status.ReasonDamaged)
	case s.WrongSizeLoaded:
		return refuse(status.ReasonBrokerMustStop)
	}
	return nil
}

// EvictOnRequest is [Transfers.Evict] for an operator, who may want to get rid of damage that no
// examination has seen. It also drops the segment from the mount's page cache.
func (tr *Transfers) EvictOnRequest(ctx context.Context, p *Partition, s Segment) error {
	return tr.evict(ctx, &eviction{p: p, s: s, requested: true})
}

// checkRepairable decides whether the eviction may repair the segment if that is damaged.
func (e *eviction) checkRepairable() error {
	e.damaged = nil
	e.changes = e.s.File.Changes()

	s, suspected := e.damage.Describe(e.s.File)
	if !suspected || !s.Damaged || !s.Examined {
		return nil
	}
	if err := s.refusal(e.requested); err != nil {
		return err
	}

	e.damaged = &s
	return nil
}

// repairApplies reports whether the file and its place in the log are as they were when the repair was
// decided. The caller holds the file's lock.
func (e *eviction) repairApplies() bool {
	f := e.s.File
	e.table.mu.RLock()
	defer e.table.mu.RUnlock()

	_, entry, ok := e.table.entryOf(f.transferInfo().markerLink)
	samePlace := ok && !entry.active && entry.next == e.damaged.Next
	return samePlace && e.damaged.Repairable && f.changes.Load() == e.changes
}

// restoreSize gives a damaged file the size of its object. With the write-back cache the kernel owns
// the size, and changes it only for a truncation through the mount.
func (e *eviction) restoreSize(ctx context.Context) error {
	var st unix.Stat_t
	if err := unix.Fstat(e.fd, &st); err != nil {
		return linux.PathError("stat", e.name, err)
	}
	size := e.damaged.Record.Size
	if st.Size == size || !e.writeback.enabled || e.writeback.resize == nil {
		return nil
	}

	// The start file may have waited for the store. The broker's active segment must keep its size.
	if err := e.checkRepairable(); err != nil || e.damaged == nil || !e.damaged.Repairable {
		return cmp.Or(err, refuse(status.ReasonChanged))
	}

	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	err := e.writeback.resize(ctx, join(e.p.Path(), e.name), st.Ino, size)
	e.changes = e.s.File.Changes()
	return err
}

// dropMountPages removes the pages of a file in the state Evicting from the mount's page cache. The
// kernel does that when an OPEN does not ask it to keep them, and then also waits for the READs in
// flight. A notification would have that wait in the daemon, which could not be killed meanwhile.
func (e *eviction) dropMountPages(ctx context.Context) error {
	if e.writeback.fsync == nil {
		return nil
	}

	var st unix.Stat_t
	if err := unix.Fstat(e.fd, &st); err != nil {
		return linux.PathError("stat", e.name, err)
	}

	stale := &e.s.File.ensureUse().stalePages
	stale.Store(true)
	defer stale.Store(false)

	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	path := join(e.p.Path(), e.name)
	err := e.writeback.fsync(ctx, path, st.Ino) // opens the file through the mount

	// The mount may be covered or renamed. That must not keep a segment local that seems intact.
	if err != nil && e.damaged == nil {
		e.log.Warn("cannot drop an evicted segment from the page cache", "segment", path, "err", err, alert.Event())
		return nil
	}
	return err
}

// KeepsPages reports whether an OPEN of the file may keep its pages in the mount's page cache.
func KeepsPages(f *File) bool {
	use := f.use.Load()
	return use == nil || !use.stalePages.Load()
}
