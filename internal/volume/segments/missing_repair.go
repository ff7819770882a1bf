package segments

import (
	"context"
	"errors"

	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/layout"
)

// ReasonRemovedAtEnd means that a missing segment is not in the middle of its log. An operator may
// have removed the oldest segments on purpose.
const ReasonRemovedAtEnd layout.Reason = "removed from an end of its log"

// CheckPutBack fails with a [*Refused] if [Transfers.PutBack] would.
func (d *Damage) CheckPutBack(m Missing) error {
	if m.AtEnd {
		return refuse(ReasonRemovedAtEnd)
	}

	e := evidence{rec: m.Record, origin: backing.Removed}
	if err := d.collectPlace(m.Partition, m.Record.Start, &e); err != nil {
		return err
	}
	if !e.objectMayReturn() {
		d.missing.update(m.Partition.dir, m.Record.Start, func(e *missingEntry) { e.disputed = true })
		return refuse(ReasonDisputed)
	}

	if m.BrokerMustStop {
		return refuse(ReasonBrokerMustStop)
	}
	return nil
}

// PutBack makes a missing segment a remote one again, with its index files. It creates an empty file,
// which takes the marker over, and repairs that. The caller puts neighbors back in ascending order.
func (tr *Transfers) PutBack(ctx context.Context, m Missing) error {
	p := m.Partition
	if err := tr.damage.CheckPutBack(m); err != nil {
		return err
	}
	stored, err := tr.storeCheck.checkStored(ctx, m.Record)
	if err != nil {
		return err
	}
	if !stored {
		return errors.New("the store has lost the object of a removed segment")
	}

	if err := tr.writeThroughMount(ctx, p, m.Record.Start, m.Name(), nil); err != nil {
		return err
	}
	tr.table.mu.RLock()
	_, entry, ok := tr.table.entryOf(newLink(p.dir, m.Name()))
	tr.table.mu.RUnlock()
	if !ok {
		return refuse(ReasonChanged)
	}

	_, err = tr.Repair(ctx, Suspect{Partition: p, Segment: entry.snapshot()}, true)
	return err
}
