package ownership

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/tierfs/tierfs/internal/format/objread"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/objstore"
)

// HeartbeatInterval is how often the owner of a volume must call [Manager.Heartbeat].
const HeartbeatInterval = 10 * time.Minute

// HeartbeatKey returns the key of an epoch's heartbeat at the configured location.
func (m *Manager) HeartbeatKey(epoch uint64) string {
	return storefmt.HeartbeatKey(m.opt.Location.Prefix, m.name, epoch)
}

// Heartbeat runs [Manager.Check], and then writes a heartbeat unless the previous one is younger
// than half of [HeartbeatInterval].
func (m *Manager) Heartbeat(ctx context.Context) error {
	if err := m.Check(ctx); err != nil {
		return err
	}
	if last := m.lastHeartbeat.Load(); last != nil && time.Since(*last) < HeartbeatInterval/2 {
		return nil
	}
	return m.nextHeartbeat(ctx, false)
}

// FinalHeartbeat runs [Manager.Check], and then writes a heartbeat that marks the volume as
// unmounted. After it, a snapshot of the disk from any time of this mount is detected as a rollback.
func (m *Manager) FinalHeartbeat(ctx context.Context) error {
	if err := m.Check(ctx); err != nil {
		return err
	}
	return m.nextHeartbeat(ctx, true)
}

// nextHeartbeat writes a heartbeat with the next serial number, or with the previous one if the
// next cannot be persisted.
func (m *Manager) nextHeartbeat(ctx context.Context, unmounted bool) error {
	if err := m.raiseSerial(ctx); err != nil {
		m.opt.Log.Debug("cannot persist a new heartbeat serial number; reusing the previous one", "err", err)
	}
	return m.putHeartbeat(ctx, unmounted)
}

// raiseSerial persists the next serial number. It does not use the space reserve, which is kept for
// steps that free space.
func (m *Manager) raiseSerial(ctx context.Context) error {
	release, err := m.acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	next := m.snapshot().saved
	next.Serial++
	return m.opt.Point("sign:serial", func() error { return m.writeEpoch(next) })
}

// putHeartbeat writes a heartbeat with the saved serial number.
func (m *Manager) putHeartbeat(ctx context.Context, unmounted bool) error {
	return m.opt.Point("sign:store", func() error {
		s := m.snapshot()
		body, err := json.Marshal(storefmt.Heartbeat{
			Volume: s.ID, Instance: s.Instance, Epoch: s.Epoch, Nonce: s.Nonce, Serial: s.saved.Serial, Unmounted: unmounted,
		})
		if err != nil {
			return err
		}
		began := time.Now()
		if err := m.opt.Store.Put(ctx, m.HeartbeatKey(s.Epoch), objstore.BytesBody(body), objstore.PutOptions{}); err != nil {
			return err
		}
		if l := s.saved.Location; l != nil {
			m.copyHeartbeat(ctx, l.Heartbeats, body)
		}
		if unmounted {
			m.lastHeartbeat.Store(nil) // if the mount continues after all, a heartbeat is due at once
		} else {
			m.lastHeartbeat.Store(&began)
		}
		return nil
	})
}

// copyHeartbeat writes a heartbeat to its keys under the volume's former prefixes.
func (m *Manager) copyHeartbeat(ctx context.Context, keys []string, body []byte) {
	for _, key := range keys {
		if err := m.opt.Store.Put(ctx, key, objstore.BytesBody(body), objstore.PutOptions{}); err != nil {
			m.opt.Log.Warn("cannot write the heartbeat under a former prefix; `tierfs gc` could treat the volume as abandoned there", "object", key, "err", err)
		}
	}
}

// heartbeatIsAhead reports whether the heartbeat of a claim has a higher serial number than the
// disk, which means that the disk is a snapshot taken during that mount. A missing or damaged
// heartbeat is no evidence.
func (m *Manager) heartbeatIsAhead(ctx context.Context, owner storefmt.Owner) (bool, error) {
	saved := m.snapshot().saved
	if saved.Nonce != owner.Nonce {
		// A later mount has tried to claim. If it ran a released version, it dropped the serial.
		return false, nil
	}
	_, body, err := objread.Small(ctx, m.opt.Store, m.HeartbeatKey(owner.Epoch), storefmt.MaxOwnerSize)
	if ignoreNotFound(err) != nil {
		return false, err
	}
	var heartbeat storefmt.Heartbeat
	return json.Unmarshal(body, &heartbeat) == nil && heartbeat.Nonce == owner.Nonce && heartbeat.Serial > saved.Serial, nil
}

// heartbeatAge returns the age of an epoch's heartbeat by the store's clock, or none if there is no
// heartbeat. The caller holds m.checking.
func (m *Manager) heartbeatAge(ctx context.Context, epoch uint64) (age time.Duration, none bool, err error) {
	info, err := m.opt.Store.Head(ctx, m.HeartbeatKey(epoch))
	if errors.Is(err, objstore.ErrNotFound) {
		return 0, true, nil
	}
	if err != nil {
		return 0, false, err
	}
	now, err := m.storeTime(ctx)
	return max(now.Sub(info.Modified), 0), false, err
}

// deleteOldHeartbeats deletes the heartbeats of the given epochs except the current one, and returns
// the epochs whose heartbeats may remain. A failure is harmless, and the next claim tries again.
func (m *Manager) deleteOldHeartbeats(ctx context.Context, epochs []uint64) []uint64 {
	current := m.snapshot().Epoch
	var keys []string
	for _, epoch := range epochs {
		if epoch != current {
			keys = append(keys, m.HeartbeatKey(epoch))
		}
	}
	if len(keys) == 0 {
		return epochs
	}
	if err := m.opt.Point("sign:delete", func() error { return m.opt.Store.Delete(ctx, keys...) }); err != nil {
		m.opt.Log.Debug("cannot delete old heartbeats; they remain until the next mount", "first", keys[0], "err", err)
		return epochs
	}
	return []uint64{current}
}

// storeClock is a reading of the store's clock, and the local time of that reading.
type storeClock struct{ store, local time.Time }

// StoreTime returns the current time by the store's clock, which the Manager reads once per mount.
func (m *Manager) StoreTime(ctx context.Context) (time.Time, error) {
	release, err := m.acquire(ctx)
	if err != nil {
		return time.Time{}, err
	}
	defer release()
	return m.storeTime(ctx)
}

// storeTime is StoreTime for a caller that holds m.checking.
func (m *Manager) storeTime(ctx context.Context) (time.Time, error) {
	if m.clock.local.IsZero() {
		now, err := objstore.Clock(ctx, m.opt.Store, m.opt.Location.Prefix)
		if err != nil {
			return time.Time{}, err
		}
		m.clock = storeClock{now, time.Now()}
	}
	return m.clock.store.Add(time.Since(m.clock.local)), nil
}
