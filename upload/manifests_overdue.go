package upload

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

const (
	// overdueIntervals is after how many intervals without a complete round the manifests are overdue.
	overdueIntervals = 2
	// overdueTimeout is the longest time for which a pass of deletions waits for the manifests.
	overdueTimeout = time.Minute
)

// writeOverdue writes the manifests now if they are overdue, as after a restart, a pause or an outage.
// The grace period of a deletion may have ended during that time, and a restore would report a gap if
// a stored manifest named the deleted object.
//
// writeOverdue fails only if the store does not confirm the owner. A failed write must not prevent
// deletions, because they may be what a full bucket needs.
func (m *Manifests) writeOverdue(ctx context.Context) error {
	if m == nil { // the caller of [New] writes no manifests
		return nil
	}
	m.mu.Lock()
	current := m.current
	m.mu.Unlock()
	if time.Since(current) <= overdueIntervals*m.every {
		return nil
	}
	if err := m.b.volume.Owner.CheckDeletion(objstore.WithPriority(ctx, objstore.Housekeeping)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, overdueTimeout)
	defer cancel()
	m.flush(ctx)
	return nil
}

// predatesRemoval reports whether only a new volume manifest would outrank the last final manifest. The
// content does not change if the broker removes a partition without uploads, and creates it again.
func (m *Manifests) predatesRemoval() bool {
	outranks := m.b.volume.Deleted.LastRemoval().Add(bucket.ManifestLag)
	return !m.volumeWritten.IsZero() && !m.volumeWritten.After(outranks) && m.b.volume.Clock.Now().After(outranks)
}
