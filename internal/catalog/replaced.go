package catalog

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore"
)

// A Predecessor is an earlier volume, which had a name before the current one, as one of its
// heartbeats shows it.
type Predecessor struct {
	ID   string
	Seen time.Time // when the heartbeat was stored
	// Until is the latest time at which the volume can have stored an object: a mount writes heartbeats
	// more often than [bucket.HeartbeatTimeout], and a volume that takes the name sooner first marks
	// the last one as unmounted.
	Until time.Time

	epoch uint64
}

// Later returns the one with the later heartbeat. The epoch orders the heartbeats that the store's
// clock does not.
func (p Predecessor) Later(other Predecessor) Predecessor {
	if cmp.Or(other.Seen.Compare(p.Seen), cmp.Compare(other.epoch, p.epoch)) > 0 {
		return other
	}
	return p
}

// Predecessor reports whether a heartbeat under a volume's name is that of an earlier volume. A higher
// epoch is that of a volume that is taking the name just now.
func (v *Volume) Predecessor(heartbeat bucket.Heartbeat, stored time.Time) (p Predecessor, ok bool) {
	unidentified := v.Owner.Volume == "" || heartbeat.Volume == ""
	if unidentified || heartbeat.Volume == v.Owner.Volume || heartbeat.Epoch > v.Owner.Epoch {
		return Predecessor{}, false
	}
	p = Predecessor{ID: heartbeat.Volume, Seen: stored, Until: stored, epoch: heartbeat.Epoch}
	if !heartbeat.Unmounted {
		p.Until = stored.Add(bucket.HeartbeatTimeout)
	}
	return p, true
}

// findPredecessor reads the heartbeats that are not the owner's. A mount deletes only those of its
// own disk, so an earlier volume's last one stays.
func (c *Catalog) findPredecessor(ctx context.Context, v *Volume, state map[string]objstore.Info) error {
	for key, o := range state {
		isHeartbeat := strings.HasPrefix(key, bucket.HeartbeatPrefix("", v.dir))
		if !isHeartbeat || key == bucket.HeartbeatKey("", v.dir, v.Owner.Epoch) {
			continue
		}
		b, err := readSmall(ctx, c.opt.Store, o, bucket.MaxOwnerSize)
		if err != nil {
			return err
		}
		var heartbeat bucket.Heartbeat
		if json.Unmarshal(b, &heartbeat) != nil {
			continue
		}
		if p, ok := v.Predecessor(heartbeat, o.Modified); ok {
			v.Replaced = v.Replaced.Later(p)
		}
	}
	return nil
}

// predecessorReplicas returns the replicas that earlier volumes had according to their tail indexes,
// for a query that names a topic id and is on behalf of no volume. They are all that is left of a
// lost cluster whose volume names a new cluster has taken.
func (set *replicaSet) predecessorReplicas() (found []*replica) {
	if set.q.volume != nil || set.q.topicID == "" {
		return nil
	}
	had := func(b *backup) bool {
		view := b.view.Load()
		current := func(p *tail.Partition) bool { return p.TopicID == set.q.topicID && p.Removed.IsZero() }
		return b.earlier && set.mayUseBackup(b, view) &&
			slices.ContainsFunc(view.byName[set.q.name], current)
	}
	for _, v := range set.c.volumes {
		i := slices.IndexFunc(v.dirs[set.q.name], func(d *directory) bool { return d.topicID == set.q.topicID })
		if i >= 0 && slices.ContainsFunc(v.backups, had) {
			d := *v.dirs[set.q.name][i]
			d.earlier = true
			found = append(found, &replica{volume: v, directory: &d, topic: d.topicID})
		}
	}
	return found
}

// byPredecessor reports whether an earlier volume of the name stored an object at that time.
func (v *Volume) byPredecessor(stored time.Time) bool {
	return v != nil && v.Replaced.ID != "" && !stored.After(v.Replaced.Until)
}

// pinnedByPredecessor reports whether an earlier volume of v's name references a shared upload that no
// running volume needs.
func (u *upload) pinnedByPredecessor(v *Volume) bool {
	return slices.ContainsFunc(u.refs, func(r ref) bool { return r.nameOwner == v && v.byPredecessor(r.stored) }) &&
		!slices.ContainsFunc(u.refs, func(r ref) bool {
			return r.nameOwner != nil && r.nameOwner.Running && !r.nameOwner.byPredecessor(r.stored)
		})
}
