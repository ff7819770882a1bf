package upload

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/manifest"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/upload/loop"
)

// publish brings the manifest of a partition up to date. If a compacted partition has no consistent
// manifest now, the stored one stays, and publish is called again after the next upload.
func (m *Manifests) publish(ctx context.Context, p *volume.Partition, confirmed func() error) (changed bool, err error) {
	err = p.PublishManifest(func(manifest *bucket.Manifest) (err error) {
		changed, err = m.partition(ctx, p, manifest, confirmed)
		return err
	})
	isUnsettled := errors.Is(err, manifest.ErrUnsettled)
	m.mu.Lock()
	defer m.mu.Unlock()
	if w, known := m.written[p]; known {
		w.postponed = err != nil
		m.written[p] = w
	}
	if !isUnsettled {
		return changed, err
	}
	m.unsettled[p] = struct{}{}
	return false, nil
}

// IsPostponed reports whether the last attempt to bring a partition's manifest up to date has left the stored one.
func (m *Manifests) IsPostponed(p *volume.Partition) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.written[p].postponed
}

// retryUnsettled makes the manifests due that publish has postponed.
func (m *Manifests) retryUnsettled() {
	maps.Copy(m.due, m.unsettled)
	clear(m.unsettled)
}

// awaitRound waits for the next round, and returns false if ctx has ended. Meanwhile it retries the
// postponed manifests after each upload, because a busy log cleaner may leave a partition settled
// only for moments.
func (m *Manifests) awaitRound(ctx context.Context, delay time.Duration) bool {
	round := time.After(delay)
	pace := loop.Pacer{Every: watchMinInterval}
	uploaded := m.b.uploader.changed.Wait()
	for {
		events, later := pace.Events(uploaded)
		m.exclusively(ctx, func() {
			if len(m.unsettled) == 0 && !m.required { // Sync may postpone one at any time
				events = nil
				later = time.Time{}
			}
		})
		select {
		case <-ctx.Done():
			return false
		case <-round:
			return true
		case <-loop.TimerAt(later):
		case <-events:
			uploaded = m.b.uploader.changed.Wait()
			m.exclusively(ctx, func() { m.settle(ctx) })
			pace.Handled(0)
		}
	}
}

// settle writes the postponed manifests of the partitions that have settled.
func (m *Manifests) settle(ctx context.Context) {
	if !m.b.Gate.MayAct() || m.b.volume.Scanner.Remaining() > 0 || m.b.volume.Resume(ctx) != nil {
		return
	}
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	m.retryUnsettled()
	changed, err := m.partitions(ctx, ownership.Once(func() error { return m.b.volume.Owner.Check(ctx) }))
	m.volumeStale = m.volumeStale || changed
	if err != nil {
		m.report(ctx, err)
	}
}
