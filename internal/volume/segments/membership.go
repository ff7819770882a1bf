package segments

import (
	"context"
	"errors"
	"path"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/sharekey"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/share"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/segment"
)

// AnnounceInterval is how often [Volume.Announce] has to be called.
const AnnounceInterval = share.AnnounceInterval

// membership keeps a volume in its sharing group, and tracks which partitions the other members
// have. Its methods may be called in parallel.
type membership struct {
	group      *share.Group
	prefix     string          // the key prefix of shared objects
	groupName  func() string   // returns "" while the volume shares nothing
	partitions func() []string // returns the paths to announce
	registry   *backing.Registry
	isClone    func() bool
	roster     share.Roster
	guest      share.Guest
}

func (m *membership) announce(ctx context.Context) (sharing bool, err error) {
	if m.group.Store == nil {
		return false, nil
	}
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	sharing, err = m.announceOwn(ctx)
	return sharing, errors.Join(err, m.guest.Update(ctx, m.group, m.guestGroups()))
}

// guestGroups returns the key directories of the other groups whose objects attached segments
// reference. A registry entry lasts until its last reference is released.
func (m *membership) guestGroups() (dirs []string) {
	for _, reg := range m.registry.All() {
		if dir := sharekey.DirOf(reg.Shared); reg.Shift != 0 && dir != "" && !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return slices.DeleteFunc(dirs, func(dir string) bool { return !m.isGuestIn(dir) })
}

// isGuestIn reports whether the volume must join a group to have references there. A clone is never
// a member.
func (m *membership) isGuestIn(dir string) bool {
	return dir != "" && dir != sharekey.GroupDir(m.prefix, m.groupName()) && !m.isClone()
}

// join makes the volume a member of the group of an attached incarnation's objects.
func (m *membership) join(ctx context.Context, reg storefmt.Registration) error {
	if dir := sharekey.DirOf(reg.Shared); reg.Shift != 0 && m.isGuestIn(dir) {
		return m.guest.Join(ctx, m.group, dir)
	}
	return nil
}

func (m *membership) announceOwn(ctx context.Context) (sharing bool, err error) {
	name := m.groupName()
	if name == "" {
		return false, nil
	}
	dir := sharekey.GroupDir(m.prefix, name)
	partitions := m.partitions()
	if err := m.group.Announce(ctx, dir, partitions...); err != nil {
		return true, err
	}
	return true, m.roster.Refresh(ctx, m.group, dir, partitions)
}

func (m *membership) others() (names []string) {
	for _, other := range m.group.Others() {
		names = append(names, path.Base(other))
	}
	return names
}

func (m *membership) staggerDelay(p *Partition, s Segment) time.Duration {
	if len(m.group.Others()) == 0 {
		return 0
	}
	return m.roster.StaggerDelay(m.group, p.currentReplicaPath(), segment.Stem(s.Start))
}

// currentReplicaPath is replicaPath for a caller that does not hold Volume.mu.
func (p *Partition) currentReplicaPath() string {
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	return p.replicaPath()
}

// replicaPaths returns the partitions that this volume may upload, as all replicas name them.
func (v *Volume) replicaPaths() (paths []string) {
	partitions := v.Partitions()
	v.mu.RLock()
	defer v.mu.RUnlock()
	for _, p := range partitions {
		if p.reason == "" {
			paths = append(paths, p.replicaPath())
		}
	}
	return paths
}

// SharePrefix returns the [Sharing.Prefix] with which the volume was opened.
func (v *Volume) SharePrefix() string { return v.opt.Share.Prefix }
