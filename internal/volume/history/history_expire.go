package history

import (
	"context"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
)

// maxBatching keeps the expiry of a long history within the deadline for erasure.
const maxBatching = 15 * time.Minute

// nextExpiry returns when a manifest, or the first segment in it, is due to be released. It adds a
// hundredth of the period for a segment, so that one PUT releases many.
func nextExpiry(m *bucket.FinalManifest) time.Time {
	if m.History == nil || len(m.History.Times) == 0 {
		return m.Until
	}
	period := m.Until.Sub(m.Removed)
	first := slices.MinFunc(m.History.Times, time.Time.Compare).Add(period + min(period/100, maxBatching))
	if first.After(m.Until) {
		return m.Until
	}
	return first
}

// expireSegments releases the removed segments whose period is over.
func (p *pass) expireSegments(ctx context.Context, e *entry) error {
	old := e.manifest
	now := p.opt.Clock.Earliest()
	if old.History == nil || old.History.Cleaned || now.Before(nextExpiry(old)) {
		return nil
	}
	m := clone(old)
	m.Manifest.Records = nil
	m.History.Times = nil
	expired := bucket.Manifest{Registry: old.Manifest.Registry}
	for i, rec := range old.Manifest.Records {
		if removed := old.History.Times[i]; now.Sub(removed) < old.Until.Sub(old.Removed) {
			m.Manifest.Records = append(m.Manifest.Records, rec)
			m.History.Times = append(m.History.Times, removed)
		} else {
			expired.Records = append(expired.Records, rec)
		}
	}
	if err := p.tombstoneUntracked(&expired); err != nil {
		return err
	}
	return p.rewrite(ctx, e, m)
}
