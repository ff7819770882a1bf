package membership

import (
	"context"
	"errors"
	"path"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// AnnounceInterval is how often [Member.Announce] has to be called.
const AnnounceInterval = share.AnnounceInterval

// Options configure a Member.
type Options struct {
	Sharing       Sharing
	Store         *bucket.Bucket // may be nil
	Prefix        string         // the prefix of the volume's own keys
	Unconditional bool           // do not use conditional writes

	Cluster    func() string // returns the id of the broker's cluster, or ""
	Owner      *ownership.Manager
	Registry   *backing.Registry
	Broker     func() *layout.Broker // returns nil while the layout is unknown
	Partitions func() []string       // returns the paths to announce
}

// A Member keeps a volume in its sharing group, and tracks which partitions the other members have.
// Its methods may be called in parallel.
type Member struct {
	Sharing Sharing
	Group   *share.Group // the volume's handle for the sharing protocol

	opt    Options
	roster share.Roster
	guest  share.Guest
}

// New returns the Member of a volume. It does not access the store.
func New(opt Options) *Member {
	id := opt.Owner.Identity()
	group := &share.Group{
		Store: opt.Store, Volume: bucket.JoinKey(opt.Prefix, id.Name), ID: id.ID, NoClaims: opt.Unconditional,
		Wait: opt.Sharing.Wait, ClaimTTL: opt.Sharing.ClaimFor, Clock: opt.Owner.Clock(),
	}
	return &Member{Sharing: opt.Sharing, Group: group, opt: opt}
}

// Announce publishes this volume's partitions to its group, and learns the other members and their
// partitions. It returns false if the volume shares nothing.
func (m *Member) Announce(ctx context.Context) (sharing bool, err error) {
	if m.Group.Store == nil {
		return false, nil
	}
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	sharing, err = m.announceOwn(ctx)
	return sharing, errors.Join(err, m.guest.Update(ctx, m.Group, m.GuestGroups()))
}

// GuestGroups returns the key directories of the other groups whose objects attached segments
// reference. A registry entry lasts until its last reference is released.
func (m *Member) GuestGroups() (dirs []string) {
	for _, reg := range m.opt.Registry.All() {
		if dir := bucket.SharedDirOf(reg.Shared); reg.Shift != 0 && dir != "" && !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return slices.DeleteFunc(dirs, func(dir string) bool { return !m.isGuestIn(dir) })
}

// isGuestIn reports whether the volume must join a group to have references there. A clone is never
// a member.
func (m *Member) isGuestIn(dir string) bool {
	return dir != "" && dir != bucket.GroupDir(m.Sharing.Prefix, m.GroupName()) && !m.opt.Owner.IsClone()
}

// Join makes the volume a member of the group of an attached incarnation's objects.
func (m *Member) Join(ctx context.Context, reg bucket.Registration) error {
	if dir := bucket.SharedDirOf(reg.Shared); reg.Shift != 0 && m.isGuestIn(dir) {
		return m.guest.Join(ctx, m.Group, dir)
	}
	return nil
}

func (m *Member) announceOwn(ctx context.Context) (sharing bool, err error) {
	name := m.GroupName()
	if name == "" {
		return false, nil
	}
	dir := bucket.GroupDir(m.Sharing.Prefix, name)
	partitions := m.opt.Partitions()
	if err := m.Group.Announce(ctx, dir, partitions...); err != nil {
		return true, err
	}
	return true, m.roster.Refresh(ctx, m.Group, dir, partitions)
}

// Others returns the names of the group's other volumes, as of the last [Member.Announce].
func (m *Member) Others() (names []string) {
	for _, other := range m.Group.Others() {
		names = append(names, path.Base(other))
	}
	return names
}

// JoinedGroups returns the key directories of the groups in which the volume is a guest now.
func (m *Member) JoinedGroups() []string { return m.guest.Groups() }

// StaggerDelay returns how long this volume leaves the upload of a newly sealed segment to the
// other volumes that have the partition. partition is the path that the partition has on every
// replica.
func (m *Member) StaggerDelay(partition string, baseOffset uint64) time.Duration {
	return m.roster.StaggerDelay(m.Group, partition, segment.FormatBaseOffset(baseOffset))
}

// Ping acquires and releases the locks of the in-memory state, for the liveness probe.
func (m *Member) Ping() {
	m.Group.Ping()
	m.roster.Ping()
	m.guest.Ping()
}
