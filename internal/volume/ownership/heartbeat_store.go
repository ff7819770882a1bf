package ownership

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"path"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
)

// heartbeats reads and writes the heartbeats of one volume, and the clock by which they age.
type heartbeats struct {
	store  objstore.Store
	prefix string                    // of all keys
	key    func(epoch uint64) string // see Manager.HeartbeatKey
	state  func() state              // returns the mount's current state
	point  backing.StepFunc
	log    *slog.Logger
	clock  *clock.Clock

	last atomic.Pointer[time.Time] // nil if the next heartbeat is due at once
}

// put writes a regular heartbeat with the saved serial number.
func (h *heartbeats) put(ctx context.Context, unmounted bool) error {
	return h.point("sign:store", func() error {
		began := time.Now()
		body, err := h.write(ctx, unmounted)
		if err != nil {
			return err
		}

		s := h.state()
		h.compareClocks(ctx, h.key(s.Epoch), began)
		if l := s.saved.Location; l != nil {
			h.copy(ctx, l.Heartbeats, body)
		}
		if unmounted {
			h.last.Store(nil) // if the mount continues after all, a heartbeat is due at once
		} else {
			h.last.Store(&began)
		}
		return nil
	})
}

// write stores a heartbeat with the saved serial number, and returns its content.
func (h *heartbeats) write(ctx context.Context, unmounted bool) ([]byte, error) {
	s := h.state()
	body, err := json.Marshal(bucket.Heartbeat{
		Volume: s.ID, Instance: s.Instance, Epoch: s.Epoch, Nonce: s.Nonce, Serial: s.saved.Serial, Unmounted: unmounted,
	})
	if err != nil {
		return nil, err
	}
	_, err = h.store.Put(ctx, h.key(s.Epoch), objstore.BytesBody(body), objstore.PutOptions{})
	return body, err
}

// compareClocks tells the mount's clock the store's time of a heartbeat whose PUT began at a time.
// After an error, the next heartbeat does so.
func (h *heartbeats) compareClocks(ctx context.Context, key string, began time.Time) {
	info, err := h.store.Head(ctx, key)
	if err != nil {
		h.log.Debug("cannot read the store's time of the heartbeat", "err", err)
		return
	}
	h.clock.CompareWithStore(info.Modified, time.Since(began))
}

// copy writes a heartbeat to its keys under the volume's former prefixes.
func (h *heartbeats) copy(ctx context.Context, keys []string, body []byte) {
	for _, key := range keys {
		if _, err := h.store.Put(ctx, key, objstore.BytesBody(body), objstore.PutOptions{}); err != nil {
			h.log.Warn("cannot write the heartbeat under a former prefix; `tierfs gc` could treat the volume as abandoned there", "object", key, "err", err)
		}
	}
}

// isAhead reports whether the heartbeat of a claim has a higher serial number than the
// disk, which means that the disk is a snapshot taken during that mount. A missing or damaged
// heartbeat is no evidence.
func (h *heartbeats) isAhead(ctx context.Context, owner bucket.Owner) (bool, error) {
	saved := h.state().saved
	if saved.Nonce != owner.Nonce {
		// A later mount has tried to claim. If it ran a released version, it dropped the serial.
		return false, nil
	}
	heartbeat, _, err := h.read(ctx, owner.Epoch)
	return heartbeat.Nonce == owner.Nonce && heartbeat.Serial > saved.Serial, err
}

// read returns an epoch's heartbeat and its time. Both are zero if it is missing or damaged.
func (h *heartbeats) read(ctx context.Context, epoch uint64) (heartbeat bucket.Heartbeat, stored time.Time, err error) {
	info, body, err := objstore.ReadSmall(ctx, h.store, h.key(epoch), bucket.MaxOwnerSize)
	if err != nil || json.Unmarshal(body, &heartbeat) != nil {
		return bucket.Heartbeat{}, time.Time{}, ignoreNotFound(err)
	}
	return heartbeat, info.Modified, nil
}

// haveStopped reports whether the mount of an epoch has ended, or has written no heartbeat, manifest
// or backup since this mount first read the store's clock. An idle mount passes until its next
// heartbeat, so an operator has to confirm.
func (h *heartbeats) haveStopped(ctx context.Context, epoch uint64) (bool, error) {
	heartbeat, stored, err := h.read(ctx, epoch)
	if err != nil || stored.IsZero() {
		return false, err
	}
	now, first, err := h.storeTime(ctx)
	if err != nil {
		return false, err
	}
	overdue := now.Sub(stored) > bucket.HeartbeatTimeout
	if heartbeat.Unmounted || overdue {
		return true, nil
	}
	written := false
	err = bucket.PagerBelow(h.store, path.Dir(h.key(epoch))).Each(ctx, func(o objstore.Info) {
		written = written || o.Modified.After(first)
	})
	return !written, err
}

// markUnmounted writes the final heartbeat of another volume's mount, which has died.
func (h *heartbeats) markUnmounted(ctx context.Context, epoch uint64) error {
	heartbeat, stored, err := h.read(ctx, epoch)
	if err != nil || stored.IsZero() || heartbeat.Unmounted {
		return err
	}
	heartbeat.Unmounted = true
	body, err := json.Marshal(heartbeat)
	if err != nil {
		return err
	}
	_, err = h.store.Put(ctx, h.key(epoch), objstore.BytesBody(body), objstore.PutOptions{})
	return err
}

// age returns the age of an epoch's heartbeat by the store's clock, or none if there is no
// heartbeat.
func (h *heartbeats) age(ctx context.Context, epoch uint64) (age time.Duration, none bool, err error) {
	info, err := h.store.Head(ctx, h.key(epoch))
	if errors.Is(err, objstore.ErrNotFound) {
		return 0, true, nil
	}
	if err != nil {
		return 0, false, err
	}
	now, _, err := h.storeTime(ctx)
	return max(now.Sub(info.Modified), 0), false, err
}

// deleteOld deletes the heartbeats of the given epochs except the current one, and returns
// the epochs whose heartbeats may remain. A failure is harmless, and the next claim tries again.
func (h *heartbeats) deleteOld(ctx context.Context, epochs []uint64) []uint64 {
	current := h.state().Epoch
	var keys []string
	for _, epoch := range epochs {
		if epoch != current {
			keys = append(keys, h.key(epoch))
		}
	}
	if len(keys) == 0 {
		return epochs
	}
	if err := h.point("sign:delete", func() error { return h.store.Delete(ctx, keys...) }); err != nil {
		h.log.Debug("cannot delete old heartbeats; they remain until the next mount", "first", keys[0], "err", err)
		return epochs
	}
	return []uint64{current}
}

// storeTime is [clock.Clock.StoreTime].
func (h *heartbeats) storeTime(ctx context.Context) (now, first time.Time, err error) {
	return h.clock.StoreTime(func() (time.Time, error) { return objstore.Clock(ctx, h.store, h.prefix) })
}
