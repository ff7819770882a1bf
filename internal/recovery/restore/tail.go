package restore

import (
	"context"
	"io"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// Tail is the part of a restored partition that came from the backup.
type Tail struct {
	Partition string `json:"partition"`
	// From and To are the first and the last offset.
	From uint64 `json:"from"`
	To   uint64 `json:"to"`
}

func tailOf(l *catalog.Log) *Tail {
	if l.Tail == nil {
		return nil
	}
	return &Tail{Partition: l.Name, From: l.Tail.From, To: l.Tail.Next - 1}
}

// writeTail downloads a log's tail into local segments, of which the last is the active one. A
// segment boundary that the other replicas lack would make this replica roll at other offsets from
// then on, so that it could never share their objects again.
func (r *run) writeTail(ctx context.Context, l *catalog.Reader, o seed.Options, dir int) error {
	open, err := l.Transactions.OpenBefore(ctx, len(l.Segments))
	if err != nil {
		return err
	}
	written, err := o.WriteStream(dir, seed.Stream{
		Write: func(w io.Writer) error { return l.ReadTail(ctx, w) },
		Open:  open, Base: l.Tail.From, Boundaries: l.Tail.Boundaries,
		Compacted: true, // offsets that are missing elsewhere than before a boundary were compacted
	})
	if err == nil && (written.Next < l.Tail.Next || slices.Contains(l.Tail.Boundaries, l.Tail.Next)) {
		err = o.WriteEmpty(dir, l.Tail.Next)
	}
	insideBatch := len(written.Starts) > 0 && written.Starts[0] < l.Start
	if err != nil || (len(written.Open) == 0 && !insideBatch) {
		return err
	}
	// A run that resumes after a crash does not read a seeded partition again.
	if err := l.Transactions.ReportOpen(ctx, written.Open); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if insideBatch {
		r.journal.setStart(l.Log, written.Starts[0])
	}
	r.journal.Findings = append(r.journal.Findings, l.Findings()...)
	return r.savePlan()
}

// damagedBackups returns the volumes that have a damaged tail index and one of the partitions.
func (r *run) damagedBackups(partitions []string) (names []string) {
	for _, v := range r.catalog.Volumes() {
		if !v.HasDamagedIndex() {
			continue
		}
		isSource := !r.Alone && !r.volume.Clone() && !v.Clone() && v.Cluster == r.volume.Cluster
		if v == r.volume || (isSource && slices.ContainsFunc(partitions, v.Has)) {
			names = append(names, v.Name)
		}
	}
	return names
}

// inheritBackup records that the volume has tails in the store, so that a mount with the backup off
// deletes them. state is the staged .tierfs.
func (r *run) inheritBackup(state int) error {
	if !r.decideOnBackup() {
		return nil
	}
	return backing.SetHasTails(state, true)
}

// decideOnBackup reports whether the restored volume takes over the tails in the store. If a broker
// on this directory may not get all of their records, it tells the operator that they stay instead.
func (r *run) decideOnBackup() (inherit bool) {
	if r.As != "" || !r.volume.HasBackup() {
		return false
	}
	compared := !r.inUse() || r.Older || len(r.completing) > 0
	if compared && !r.journal.Partial && len(r.journal.Stopped) == 0 && !r.result.NoMetadata {
		return true
	}
	if existing, err := backing.OpenState(r.Root); err == nil {
		defer existing.Close() // read-only
		if existing.HasTails() {
			return false
		}
	}
	r.note("the backup of volume %s may have records that were not restored, so a mount with backup.enabled = false "+
		"leaves it in the store; to delete it later, turn the backup on for one interval, and then off", r.Volume)
	return false
}
