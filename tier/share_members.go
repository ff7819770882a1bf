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

// Announce publishes this volume's partitions to its group, and learns the other members and their
// partitions. It returns false if the volume shares nothing.
func (v *Volume) Announce(ctx context.Context) (bool, error) {
	group := v.ShareGroup()
	if group == "" || v.opt.Store == nil {
		return false, nil
	}
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	dir, partitions := share.GroupDir(v.opt.Share.Prefix, group), v.replicaPaths()
	if err := v.group.Announce(ctx, dir, partitions...); err != nil {
		return true, err
	}
	return true, v.roster.Refresh(ctx, v.group, dir, partitions)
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

// GroupMembers are the names of the other volumes with which this one shares, as of the last [Volume.Announce].
func (v *Volume) GroupMembers() (names []string) {
	for _, other := range v.group.Others() {
		names = append(names, path.Base(other))
	}
	return names
}

// Turn returns how long a newly sealed segment is left to the other volumes that have its
// partition, unless the upload is urgent. It is 0 for the first of them.
func (v *Volume) Turn(p *Partition, s Segment) time.Duration {
	if len(v.group.Others()) == 0 {
		return 0
	}
	v.mu.RLock()
	name := p.replicaPath()
	v.mu.RUnlock()
	return v.roster.Turn(v.group, name, segment.Stem(s.Start))
}

// SharePrefix returns the [Sharing.Prefix] with which the volume was opened.
func (v *Volume) SharePrefix() string { return v.opt.Share.Prefix }
