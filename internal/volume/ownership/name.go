package ownership

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/objstore"
)

// claimName handles an owner object of another volume with the same name: a disk was replaced and
// store.volume was kept, or two log directories have the same settings. An operator can give the name
// to this volume unless the other one is running. The other volume's keys are never reused.
func (m *Manager) claimName(ctx context.Context, owner bucket.Owner, f force) error {
	recent, err := m.mayTakeName(ctx, owner, f)
	if err != nil {
		return err
	}
	return m.takeName(ctx, owner, f, recent)
}

// mayTakeName makes the decision of claimName, and reports whether the owner has a recent heartbeat.
func (m *Manager) mayTakeName(ctx context.Context, owner bucket.Owner, f force) (bool, error) {
	recent, last, err := m.describeHeartbeat(ctx, owner)
	if err != nil {
		return false, err
	}
	replaced, err := m.replaces(ctx, owner)
	if err != nil {
		return false, err
	}
	// The setting may be stale, so it applies only to a volume that has never been claimed.
	bySetting := f == forceSetting && !recent && !m.snapshot().saved.Claimed
	byCommand := f > forceSetting && (replaced || !recent)
	if bySetting || byCommand {
		return recent, nil
	}
	objects, err := m.countObjects(ctx)
	if err != nil {
		return false, err
	}
	const effect = "this volume then takes the name and replaces that volume's manifest, and the existing segments stay in the store"
	taken := fmt.Errorf("%w: %w: %s belongs to volume %s (broker %q, %s; %s)",
		ErrNotOwner, backing.ErrNameTaken, m.OwnerKey(), owner.Volume, owner.Broker, objects, last)
	switch {
	case replaced:
		return false, fmt.Errorf("%w; %w; if that disk is permanently gone, run `tierfs take-ownership` on this mount: %s", taken, backing.ErrDiskReplaced, effect)
	case recent:
		return false, fmt.Errorf("%w; set a different store.volume or store.prefix", taken)
	}
	return false, fmt.Errorf("%w; set a different store.volume or store.prefix; or, if that volume is permanently gone, "+
		"mount with --take-ownership, or run `tierfs take-ownership` on this mount: %s", taken, effect)
}

// describeHeartbeat reports whether an owner has a recent heartbeat, and describes it for a message.
func (m *Manager) describeHeartbeat(ctx context.Context, owner bucket.Owner) (recent bool, text string, err error) {
	if !owner.WritesHeartbeats {
		return false, "last claimed by a tierfs version that wrote no heartbeats", nil
	}
	age, none, err := m.heartbeats.age(ctx, owner.Epoch)
	if err != nil || none {
		return false, "it has no heartbeat", err
	}
	return age <= bucket.HeartbeatTimeout, "its last heartbeat is " + age.Round(time.Second).String() + " old", nil
}

// replaces reports whether the owner of the name is the previous disk of this log directory: it
// had the same cluster, node and mount point, and has not run beside this mount. The mount point
// distinguishes it from another log directory of the broker.
func (m *Manager) replaces(ctx context.Context, owner bucket.Owner) (bool, error) {
	own := m.snapshot()
	meta := kafka.ParseDescription(m.brokerName())
	node := kafka.NodeOf(meta)
	if m.opt.Mountpoint == "" || node == "" || own.saved.Claimed {
		return false, nil
	}
	s, err := summary.Read(ctx, m.opt.Store, objstore.Info{Key: summary.Key(m.opt.Location.Prefix, m.name)})
	if errors.Is(err, objstore.ErrNotFound) || summary.IsUnusable(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	samePlace := s.Cluster == meta["cluster.id"] && s.Node == node && s.Mountpoint == m.opt.Mountpoint
	copied := s.Directory != "" && s.Directory == meta["directory.id"]
	if s.VolumeID != owner.Volume || !samePlace || copied {
		return false, nil
	}
	return m.heartbeats.haveStopped(ctx, owner.Epoch)
}

// takeName takes the name from another volume. `tierfs gc --earlier` attributes to that volume what
// is stored up to [bucket.HeartbeatTimeout] after its last heartbeat, unless it was unmounted. A
// recent heartbeat must therefore say that before this volume stores anything.
func (m *Manager) takeName(ctx context.Context, owner bucket.Owner, f force, recent bool) error {
	if err := m.protectBackup(ctx, owner); err != nil {
		return err
	}
	if recent {
		if err := m.heartbeats.markUnmounted(ctx, owner.Epoch); err != nil {
			return err
		}
	}
	return m.takeFrom(ctx, owner, f, "the name belonged to volume "+owner.Volume)
}

// countObjects describes how many objects exist under the volume's name, for a message. It lists
// one page, once per mount.
func (m *Manager) countObjects(ctx context.Context) (string, error) {
	if m.objectCount == "" {
		page, err := m.opt.Store.List(ctx, m.keyPrefix(), "", objstore.ListOptions{})
		if err != nil {
			return "", err
		}
		m.objectCount = english.Plural(len(page.Objects), "object", "")
		if page.More {
			m.objectCount += " and more"
		}
	}
	return m.objectCount, nil
}
