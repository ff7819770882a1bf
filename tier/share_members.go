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

// Announce tells the volumes with which this one shares that it does, and learns who they are. It returns false if the volume shares nothing.
func (v *Volume) Announce(ctx context.Context) (bool, error) {
	group := v.ShareGroup()
	if group == "" || v.opt.Store == nil {
		return false, nil
	}
	return true, v.group.Announce(objstore.WithPriority(ctx, objstore.Housekeeping), share.GroupDir(v.opt.Share.Prefix, group))
}

// GroupMembers are the names of the other volumes with which this one shares, as of the last [Volume.Announce].
func (v *Volume) GroupMembers() (names []string) {
	for _, other := range v.group.Others() {
		names = append(names, path.Base(other))
	}
	return names
}

// Turn is how long after its end a new segment is left to the other volumes that have the same one, if nothing presses. 0: there are none.
func (v *Volume) Turn(p *Partition, s Segment) time.Duration {
	if len(v.group.Others()) == 0 {
		return 0
	}
	v.mu.RLock()
	name := p.replicaPath()
	v.mu.RUnlock()
	return v.group.Turn(name + "/" + segment.Stem(s.Start))
}
