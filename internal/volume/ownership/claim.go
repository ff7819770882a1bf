package ownership

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/objstore"
)

// OwnerKey returns the key of the owner object at the configured location.
func (m *Manager) OwnerKey() string { return bucket.OwnerKey(m.opt.Location.Prefix, m.name) }

// claim writes this mount's epoch to the owner object and reads it back. first says that the object
// should not exist yet. The caller holds m.checking.
//
// If two mounts claim a new volume at once, the first writer wins, or the last one in a store
// without conditional writes. The loser may then act as the owner for a while, but it checks again
// before it deletes anything, and the two mounts upload to different keys.
func (m *Manager) claim(ctx context.Context, first bool) error {
	s := m.snapshot()
	want := bucket.Owner{
		Volume: s.ID, Instance: s.Instance, Epoch: s.Epoch, Nonce: s.Nonce,
		Broker: m.brokerName(), WritesHeartbeats: true, Fingerprint: s.host.Fingerprint, CloneOf: s.cloneOf,
	}
	body, err := json.Marshal(want)
	if err != nil {
		return err
	}
	// Persist the nonce before the PUT, so that the volume recognizes its own claim after a crash.
	pending := backing.Epoch{Claimed: s.saved.Claimed, Ours: including(s.saved.Ours, s.Nonce), HeartbeatEpochs: including(s.saved.HeartbeatEpochs, s.Epoch)}
	if err := m.saveEpoch("epoch:local", pending); err != nil {
		return err
	}
	// Write the heartbeat before the claim, because a claim without one looks abandoned.
	if err := m.heartbeats.put(ctx, false); err != nil {
		return err
	}
	err = m.opt.Point("epoch:store", func() error { return m.putOwner(ctx, body, first && !m.opt.Unconditional) })
	if err != nil && !errors.Is(err, objstore.ErrExists) {
		return err
	}
	owner, err := m.readOwner(ctx, m.OwnerKey())
	if err != nil {
		return err
	}
	if owner != want {
		return fmt.Errorf("%w: instance %s claimed it at the same time", ErrNotOwner, owner.Instance)
	}
	return m.saveClaimed(m.heartbeats.deleteOld(ctx, pending.HeartbeatEpochs))
}

// putOwner writes the owner object. It ignores ifAbsent if the store lacks conditional writes.
func (m *Manager) putOwner(ctx context.Context, body []byte, ifAbsent bool) error {
	_, err := m.opt.Store.Put(ctx, m.OwnerKey(), objstore.BytesBody(body), objstore.PutOptions{IfAbsent: ifAbsent})
	if ifAbsent && objstore.Lacking(err) {
		return m.putOwner(ctx, body, false)
	}
	return err
}

// saveClaimed records that this mount's claim has succeeded, and at which location. heartbeats are
// the epochs whose heartbeats may still be in the store.
func (m *Manager) saveClaimed(heartbeats []uint64) error {
	s := m.snapshot()
	claimed := backing.Epoch{Claimed: true, Instance: s.Instance, Ours: []string{s.Nonce}, HeartbeatEpochs: heartbeats, Location: m.location}
	m.refused = false
	return m.saveEpoch("epoch:claimed", claimed)
}

// saveRefused persists [backing.Epoch.Refused]. After a failure, as on a full disk, m.refused still has
// the value, and the next check tries again.
func (m *Manager) saveRefused(refused bool) {
	m.refused = refused
	saved := m.snapshot().saved
	if !saved.Claimed || saved.Refused == refused {
		return
	}
	saved.Refused = refused
	if err := m.writeEpoch(saved); err != nil {
		m.opt.Log.Debug("cannot persist the result of the ownership check", "err", err)
	}
}

// Disclaim ends the ownership of a decommissioned volume by deleting keys, which must include the
// owner object. It first records that the volume is unclaimed, because a mount after a crash would
// otherwise take the missing owner object as evidence of a wrong store. The caller has stopped all
// checks and heartbeats.
func (m *Manager) Disclaim(ctx context.Context, keys []string) error {
	next := m.snapshot().saved
	next.Claimed = false
	if err := m.saveEpoch("withdraw:epoch", next); err != nil {
		return err
	}
	if err := m.opt.Point("withdraw:owner", func() error { return m.opt.Store.Delete(ctx, keys...) }); err != nil {
		return fmt.Errorf("the object %s stays in the store: %w", m.OwnerKey(), err)
	}
	return m.removeFile("withdraw:forget", backing.EpochFile)
}

// readOwner reads an owner object. A damaged one fails with [ErrNotOwner].
func (m *Manager) readOwner(ctx context.Context, key string) (owner bucket.Owner, err error) {
	if m.opt.Store == nil {
		return owner, fmt.Errorf("%w: no store is configured", coldread.ErrUnavailable)
	}
	_, body, err := objstore.ReadSmall(ctx, m.opt.Store, key, bucket.MaxOwnerSize)
	if err != nil {
		return owner, err
	}
	if owner, err = bucket.ParseOwner(body); err != nil {
		return owner, fmt.Errorf("%w: %s is not a valid owner object", ErrNotOwner, key)
	}
	return owner, nil
}

// brokerName returns the entries of the broker's meta.properties in one line, or "".
func (m *Manager) brokerName() string {
	return kafka.DescribeBroker(func(name string) ([]byte, error) { return durable.ReadFile(m.opt.Root, name, 4<<10) })
}

// including returns list if it contains elem, and otherwise a copy with elem appended.
func including[T comparable](list []T, elem T) []T {
	if slices.Contains(list, elem) {
		return list
	}
	return append(slices.Clone(list), elem)
}

// ignoreNotFound returns err, or nil if err only says that an object does not exist.
func ignoreNotFound(err error) error {
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	}
	return err
}
