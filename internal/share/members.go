package share

import (
	"context"
	"encoding/json"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/objstore"
)

// membersDir is the directory of a group in which each volume that shares has an object, named by [Group.Volume].
const membersDir = "members"

const (
	// AnnounceInterval is how often a volume that shares has to call [Group.Announce].
	AnnounceInterval = time.Hour
	// memberTimeout is how old the object of a member may be that counts as present.
	memberTimeout = 5 * AnnounceInterval / 2
	// memberExpiry is how old it may be before another member removes it.
	memberExpiry = 7 * 24 * time.Hour
	// AloneInterval is the same for a volume that knows of no other one: it has to notice soon who joins.
	AloneInterval = 10 * time.Minute
	// aloneAfter is how long nobody else must have been there before a volume counts as alone. The volumes of a new cluster come within minutes.
	aloneAfter = 10 * time.Minute
	// StaggerWindow is the time over which the replicas of a partition spread their uploads of a new segment.
	StaggerWindow = 5 * time.Minute
)

// MemberKey is the key of the object by which a volume says that it shares. dir is that of [GroupDir], volume is as in [Group].
func MemberKey(dir, volume string) string { return path.Join(dir, membersDir, volume) }

// Announce writes this volume's member object, which lists its partitions, and learns who the other
// members are. dir is that of [GroupDir]. No object's lifetime depends on an announcement.
func (g *Group) Announce(ctx context.Context, dir string, partitions ...string) error {
	own := MemberKey(dir, g.Volume)
	// An empty list must not become null, which means that the partitions are unknown.
	body, err := json.Marshal(announcement{Volume: g.Volume, Partitions: append([]string{}, partitions...)})
	if err != nil {
		return err
	}
	if err := g.Store.Put(ctx, own, objstore.BytesBody(body), objstore.PutOptions{}); err != nil {
		return err
	}
	below := dir + "/" + membersDir + "/"
	all, err := g.members(ctx, dir)
	if err != nil {
		return err
	}
	if len(all) == 0 { // the listing is older than our object
		return nil
	}
	now := slices.MaxFunc(all, func(a, b objstore.Info) int { return a.Modified.Compare(b.Modified) }).Modified
	var others, old []string
	for _, o := range all {
		switch age := now.Sub(o.Modified); {
		case o.Key == own:
		case age <= memberTimeout:
			others = append(others, strings.TrimPrefix(o.Key, below))
		case age > memberExpiry:
			old = append(old, o.Key)
		}
	}
	g.setOthers(others)
	return g.delete(ctx, old)
}

// members lists the objects by which volumes say that they share, however old.
func (g *Group) members(ctx context.Context, dir string) (all []objstore.Info, err error) {
	err = objstore.EachPage(ctx, g.Store, path.Join(dir, membersDir)+"/", func(page []objstore.Info) error {
		all = append(all, page...)
		return nil
	})
	return all, err
}

func (g *Group) setOthers(others []string) {
	now := g.time()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.others = others
	switch {
	case len(others) > 0:
		g.aloneSince = time.Time{}
	case g.aloneSince.IsZero():
		g.aloneSince = now
	}
}

// isAlone reports whether nobody else has been in the group for some time. Such a volume leaves out the requests that only save others an upload. Whoever comes just now
// loses nothing by that: see the package's tests.
func (g *Group) isAlone() bool {
	now := g.time()
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.aloneSince.IsZero() && now.Sub(g.aloneSince) >= aloneAfter
}

// Others are the members of the group that were present at the last [Group.Announce], but for this volume; see [Group.Volume].
func (g *Group) Others() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.others
}
