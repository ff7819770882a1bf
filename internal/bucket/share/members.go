package share

import (
	"context"
	"encoding/json"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

// membersDir is the key directory of a group that contains the member objects, each named after its
// [Group.Volume].
const membersDir = "members"

const (
	// AnnounceInterval is how often a member must call [Group.Announce].
	AnnounceInterval = time.Hour
	// memberTimeout is the age up to which a member object counts as an active member.
	memberTimeout = 5 * AnnounceInterval / 2
	// memberExpiry is the age at which another member deletes a member object.
	memberExpiry = 7 * 24 * time.Hour
	// AloneInterval replaces AnnounceInterval for a volume that knows of no other member, because
	// that volume must notice a new member soon.
	AloneInterval = 10 * time.Minute
	// aloneAfter is how long a volume must have been the only member before it counts as alone. The
	// volumes of a new cluster join within minutes.
	aloneAfter = 10 * time.Minute
	// StaggerWindow is the time over which the replicas of a partition spread their uploads of a
	// new segment.
	StaggerWindow = 5 * time.Minute
)

// MemberKey returns the key of a volume's member object. dir is the group's [GroupDir], and volume
// is a [Group.Volume].
func MemberKey(dir, volume string) string { return path.Join(dir, membersDir, volume) }

// Announce writes this volume's member object, which lists its partitions. It then updates the list
// of other members, and deletes expired member objects. dir is the group's [GroupDir]. The lifetime
// of an upload never depends on an announcement.
func (g *Group) Announce(ctx context.Context, dir string, partitions ...string) error {
	own := MemberKey(dir, g.Volume)
	// An empty list must not become null, which means that the partitions are unknown.
	body, err := json.Marshal(announcement{Volume: g.Volume, Partitions: append([]string{}, partitions...)})
	if err != nil {
		return err
	}
	if _, err := g.Store.Put(ctx, own, objstore.BytesBody(body), objstore.PutOptions{}); err != nil {
		return err
	}
	keyPrefix := dir + "/" + membersDir + "/"
	all, err := g.members(ctx, dir)
	if err != nil {
		return err
	}
	if len(all) == 0 { // the listing is stale, because it lacks our own object
		return nil
	}
	now := slices.MaxFunc(all, func(a, b objstore.Info) int { return a.Modified.Compare(b.Modified) }).Modified
	var others, old []string
	for _, o := range all {
		switch age := now.Sub(o.Modified); {
		case o.Key == own:
		case age <= memberTimeout:
			others = append(others, strings.TrimPrefix(o.Key, keyPrefix))
		case age > memberExpiry:
			old = append(old, o.Key)
		}
	}
	g.setOthers(dir, others)
	return g.delete(ctx, old)
}

// members lists the group's member objects, regardless of their age.
func (g *Group) members(ctx context.Context, dir string) (all []objstore.Info, err error) {
	err = bucket.PagerBelow(g.Store, path.Join(dir, membersDir)).Each(ctx, func(o objstore.Info) { all = append(all, o) })
	return all, err
}

func (g *Group) setOthers(dir string, others []string) {
	now := g.time()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.dir = dir
	g.others = others
	switch {
	case len(others) > 0:
		g.aloneSince = time.Time{}
	case g.aloneSince.IsZero():
		g.aloneSince = now
	}
}

// isAlone reports whether the volume has been the only member for at least aloneAfter. Such a
// volume skips the requests whose only purpose is to save other volumes an upload. The package's
// tests show that this is safe even if another volume joins at the same moment.
func (g *Group) isAlone() bool {
	now := g.time()
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.aloneSince.IsZero() && now.Sub(g.aloneSince) >= aloneAfter
}

// Others returns the [Group.Volume] of each other member that was active at the last
// [Group.Announce].
func (g *Group) Others() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.others
}
