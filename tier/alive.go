package tier

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/tierfs/tierfs/internal/objread"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/objstore"
)

// SignInterval is how often a mount that owns its volume has to give a sign of life.
const SignInterval = 10 * time.Minute

func (v *Volume) signKey(epoch uint64) string {
	return source.SignKey(v.opt.Prefix, v.id.Name, epoch)
}

// GiveSign is [Volume.CheckOwner], and gives a sign of life if this mount owns the volume
// and has given none for a while: to be called every [SignInterval].
func (v *Volume) GiveSign(ctx context.Context) error {
	if err := v.CheckOwner(ctx); err != nil {
		return err
	}
	if last := v.owner.signed.Load(); last != nil && time.Since(*last) < SignInterval/2 {
		return nil
	}
	return v.nextSign(ctx, false)
}

// GiveLastSign writes the last heartbeat of a mount, however recent the previous one is. It tells
// readers of the store that the volume is no longer in use, and makes a snapshot of the disk from
// any time of this mount count as an older state. Do not call it before a takeover, where the mount
// continues.
func (v *Volume) GiveLastSign(ctx context.Context) error {
	if err := v.CheckOwner(ctx); err != nil {
		return err
	}
	return v.nextSign(ctx, true)
}

// nextSign gives a sign of life with a new serial, or with the last one if the disk takes no new one.
func (v *Volume) nextSign(ctx context.Context, unmounted bool) error {
	if err := v.raiseSerial(ctx); err != nil {
		v.log.Debug("cannot persist a new heartbeat serial number; reusing the previous one", "err", err)
	}
	return v.point("sign:store", func() error { return v.putSign(ctx, unmounted) })
}

// raiseSerial makes the next serial durable before a sign has it. It takes nothing from the reserve, which is for steps that make room.
func (v *Volume) raiseSerial(ctx context.Context) error {
	done, err := v.beginAsking(ctx)
	if err != nil {
		return err
	}
	defer done()
	state := v.Identity().previous
	state.Serial++
	return v.point("sign:serial", func() error { return v.writeEpoch(state) })
}

// signIsAhead reports whether the mount that made a claim has gone on beyond what this source knows. That is so in a snapshot
// from the time of that mount. A sign that is missing or damaged says nothing.
func (v *Volume) signIsAhead(ctx context.Context, claim source.Owner) (bool, error) {
	own := v.Identity().previous
	if own.Nonce != claim.Nonce { // a later mount has tried to claim, and an earlier version drops the serial then
		return false, nil
	}
	_, b, err := objread.Small(ctx, v.opt.Store, v.signKey(claim.Epoch), source.MaxOwnerSize)
	if err != nil && !errors.Is(err, objstore.ErrNotFound) {
		return false, err
	}
	var sign source.Sign
	return json.Unmarshal(b, &sign) == nil && sign.Nonce == claim.Nonce && sign.Serial > own.Serial, nil
}

func (v *Volume) putSign(ctx context.Context, unmounted bool) error {
	id := v.Identity()
	b, err := json.Marshal(source.Sign{
		Volume: id.ID, Instance: id.Instance, Epoch: id.Epoch, Nonce: id.Nonce, Serial: id.previous.Serial, Unmounted: unmounted,
	})
	if err != nil {
		return err
	}
	began := time.Now()
	if err := v.opt.Store.Put(ctx, v.signKey(id.Epoch), objstore.BytesBody(b), objstore.PutOptions{}); err != nil {
		return err
	}
	if l := id.previous.Location; l != nil {
		for _, key := range l.Heartbeats {
			if err := v.opt.Store.Put(ctx, key, objstore.BytesBody(b), objstore.PutOptions{}); err != nil {
				v.log.Warn("cannot write the heartbeat under a former prefix; `tierfs gc` could treat the volume as abandoned there", "object", key, "err", err)
			}
		}
	}
	if unmounted {
		v.owner.signed.Store(nil) // if the caller continues after all, its next heartbeat is due at once
	} else {
		v.owner.signed.Store(&began)
	}
	return nil
}

// lastSign returns how long ago the mount of an epoch gave its last sign of life, by the
// store's clock; none: it gave none. The caller holds asking.
func (v *Volume) lastSign(ctx context.Context, epoch uint64) (age time.Duration, none bool, err error) {
	info, err := v.opt.Store.Head(ctx, v.signKey(epoch))
	if errors.Is(err, objstore.ErrNotFound) {
		return 0, true, nil
	}
	if err != nil {
		return 0, false, err
	}
	now, err := v.storeTime(ctx)
	return max(now.Sub(info.Modified), 0), false, err
}

// storeClock is what a store's clock showed at a time of ours.
type storeClock struct{ store, here time.Time }

// storeTime returns the time by the store's clock, which is asked once. The caller holds asking.
func (v *Volume) storeTime(ctx context.Context) (time.Time, error) {
	c := &v.owner.clock
	if c.here.IsZero() {
		now, err := objstore.Clock(ctx, v.opt.Store, v.opt.Prefix)
		if err != nil {
			return time.Time{}, err
		}
		*c = storeClock{now, time.Now()}
	}
	return c.store.Add(time.Since(c.here)), nil
}

// dropSigns removes the signs of life that earlier mounts of this source left, and returns
// the epochs of those that may still be there. Only a living mount's sign says anything, so
// a failure is no harm: the next claim tries again.
func (v *Volume) dropSigns(ctx context.Context, epochs []uint64) []uint64 {
	own := v.Identity().Epoch
	var keys []string
	for _, epoch := range epochs {
		if epoch != own {
			keys = append(keys, v.signKey(epoch))
		}
	}
	if len(keys) == 0 {
		return epochs
	}
	if err := v.point("sign:delete", func() error { return v.opt.Store.Delete(ctx, keys...) }); err != nil {
		v.log.Debug("cannot delete old heartbeats; they remain until the next mount", "first", keys[0], "err", err)
		return epochs
	}
	return []uint64{own}
}
