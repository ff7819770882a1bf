package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/metrics/status"
)

// CheckPutBack fails with a [*Refused] if [Transfers.PutBack] would.
func (d *Damage) CheckPutBack(m Missing) error {
	if m.AtEnd {
		return refuse(status.ReasonRemovedAtEnd)
	}

	e := evidence{rec: m.Record, origin: backing.Removed}
	if err := d.collectPlace(m.Partition, m.Record.Start, &e); err != nil {
		return err
	}
	if !e.objectMayReturn() {
		d.missing.update(m.Partition.dir, m.Record.Start, func(e *missingEntry) { e.disputed = true })
		return refuse(status.ReasonDisputed)
	}

	if m.BrokerMustStop {
		return refuse(status.ReasonBrokerMustStop)
	}
	return nil
}

// PutBack gives a missing segment its name and its index files back. The caller puts neighbors back in
// ascending order.
func (tr *Transfers) PutBack(ctx context.Context, m Missing) error {
	if err := tr.damage.CheckPutBack(m); err != nil {
		return err
	}

	if inode, isOpen := tr.unlinked.retainedInode(m.Record); isOpen {
		return tr.relink(ctx, m, inode)
	}
	return tr.recreate(ctx, m)
}

// relink names the inode that the broker still has open. With a new inode, the broker would truncate and
// append to the unlinked one, and its next startup would find the discarded records.
func (tr *Transfers) relink(ctx context.Context, m Missing, inode linux.Handle) error {
	p := m.Partition
	if err := tr.restoreIndexes(ctx, p, m.Record, true); err != nil {
		return err
	}
	dir, err := tr.disk.OpenDir(p.dir)
	if err != nil {
		return err
	}
	defer unix.Close(dir)

	f := tr.table.FileOf(inode)
	defer f.Release()
	linked, err := tr.damage.names.Link(f, Dir{FD: dir, Handle: p.dir}, m.Name())
	if errors.Is(err, unix.EEXIST) {
		return nameIsTaken(m)
	}
	if err != nil {
		return fmt.Errorf("put %s back: %w", m.Name(), err)
	}
	linked.File.Release()
	tr.unlinked.take(inode)
	tr.unlinked.unretain(f)

	// The attempt to create the file makes the kernel look the name up again.
	return cmp.Or(durable.SyncDir(dir), tr.writeThroughMount(ctx, p, m.Record.Start, m.Name(), nil))
}

// recreate creates an empty file, which takes the marker over, and repairs it.
func (tr *Transfers) recreate(ctx context.Context, m Missing) error {
	p := m.Partition
	stored, err := tr.storeCheck.checkStored(ctx, m.Record)
	if err != nil {
		return err
	}
	if !stored {
		return fmt.Errorf("the store has lost the object of %s", m.Name())
	}

	if err := tr.writeThroughMount(ctx, p, m.Record.Start, m.Name(), nil); err != nil {
		return err
	}
	tr.table.mu.RLock()
	_, entry, ok := tr.table.entryOf(newLink(p.dir, m.Name()))
	tr.table.mu.RUnlock()
	if !ok {
		return nameIsTaken(m)
	}

	_, err = tr.Repair(ctx, Suspect{Partition: p, Segment: entry.snapshot()}, true)
	return err
}

func nameIsTaken(m Missing) error {
	return fmt.Errorf("a symlink or a directory has the name %s, and must be removed", m.Name())
}
