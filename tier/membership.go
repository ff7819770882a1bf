package tier

import (
	"context"
	"path"
	"time"

	"github.com/tierfs/tierfs/internal/share"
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
	roster     share.Roster
}

func (m *membership) announce(ctx context.Context) (sharing bool, err error) {
	name := m.groupName()
	if name == "" || m.group.Store == nil {
		return false, nil
	}
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	dir, partitions := share.GroupDir(m.prefix, name), m.partitions()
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
