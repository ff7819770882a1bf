package ownership

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/clock"
)

// HeartbeatInterval is how often the owner of a volume must call [Manager.Heartbeat].
const HeartbeatInterval = 10 * time.Minute

// HeartbeatKey returns the key of an epoch's heartbeat at the configured location.
func (m *Manager) HeartbeatKey(epoch uint64) string {
	return bucket.HeartbeatKey(m.opt.Location.Prefix, m.name, epoch)
}

// Heartbeat runs [Manager.Check], and then writes a heartbeat unless the previous one is younger
// than half of [HeartbeatInterval].
func (m *Manager) Heartbeat(ctx context.Context) error {
	if err := m.Check(ctx); err != nil {
		return err
	}
	if last := m.heartbeats.last.Load(); last != nil && time.Since(*last) < HeartbeatInterval/2 {
		return nil
	}
	return m.nextHeartbeat(ctx, false)
}

// RepeatHeartbeat writes the last heartbeat again if the next one is overdue, and the store still
// names this mount as the owner. It needs no disk, and does not wait for a [Manager.Heartbeat] that
// does.
func (m *Manager) RepeatHeartbeat(ctx context.Context) error {
	last := m.LastHeartbeat()
	if last.IsZero() || time.Since(last) < HeartbeatInterval {
		return nil
	}

	owner, err := m.readOwner(ctx, m.OwnerKey())
	if err != nil {
		return err
	}
	if !m.snapshot().isOwner(owner) {
		return ErrNotOwner
	}
	return m.heartbeats.put(ctx, false)
}

// LastHeartbeat returns when this mount began to write its last heartbeat. It is zero before the
// first one and after the final one.
func (m *Manager) LastHeartbeat() time.Time {
	if last := m.heartbeats.last.Load(); last != nil {
		return *last
	}
	return time.Time{}
}

// FinalHeartbeat runs [Manager.Check], and then writes a heartbeat that marks the volume as
// unmounted. After it, a snapshot of the disk from any time of this mount is detected as a rollback.
func (m *Manager) FinalHeartbeat(ctx context.Context) error {
	if err := m.Check(ctx); err != nil {
		return err
	}
	return m.nextHeartbeat(ctx, true)
}

// ExtraHeartbeat writes a heartbeat between the regular ones, whose schedule stays. After it, any
// earlier snapshot of the disk is detected as a rollback. It does nothing after the final heartbeat.
// The caller has just run [Manager.Check].
func (m *Manager) ExtraHeartbeat(ctx context.Context) error {
	release, err := m.acquire(ctx)
	if err != nil {
		return err
	}
	defer release()

	if m.LastHeartbeat().IsZero() {
		return nil
	}
	if err := m.raiseSerial(); err != nil {
		return err
	}
	_, err = m.heartbeats.write(ctx, false)
	return err
}

// nextHeartbeat writes a heartbeat with the next serial number, or with the previous one if the
// next cannot be persisted. It holds m.checking, so that the heartbeats reach the store in order.
func (m *Manager) nextHeartbeat(ctx context.Context, unmounted bool) error {
	release, err := m.acquire(ctx)
	if err != nil {
		return err
	}
	defer release()

	if err := m.raiseSerial(); err != nil {
		m.opt.Log.Debug("cannot persist a new heartbeat serial number; reusing the previous one", "err", err)
	}
	return m.heartbeats.put(ctx, unmounted)
}

// raiseSerial persists the next serial number. It does not use the space reserve, which is kept for
// steps that free space. The caller holds m.checking.
func (m *Manager) raiseSerial() error {
	next := m.snapshot().saved
	next.Serial++
	return m.opt.Point("sign:serial", func() error { return m.writeEpoch(next) })
}

// StoreTime returns a time that the store's clock has reached. It sends no request while this mount
// writes heartbeats.
func (m *Manager) StoreTime(ctx context.Context) (time.Time, error) {
	now, _, err := m.heartbeats.storeTime(ctx)
	return now, err
}

// Clock returns the clock that learns the store's time from the heartbeats. It is never nil.
func (m *Manager) Clock() *clock.Clock { return m.heartbeats.clock }
