package deletion

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

const (
	// drainBatch is how many uploads [Collector.Drain] deletes at once.
	drainBatch = 300
	// drainWait replaces the sharing protocol's wait between two steps during a drain.
	drainWait = 10 * time.Millisecond
)

// LeftGroups describes the sharing groups that a volume has left.
type LeftGroups struct {
	empty  []string // the key prefixes of the groups that have no member left
	others bool     // at least one group still has members
}

// Drain starts to decommission the volume. It leaves the sharing groups with the given key
// prefixes, and then collects all tombstones without a grace period. It fails if a tombstone
// remains. The volume must no longer be mounted, because the collector stays in this mode.
func (c *Collector) Drain(ctx context.Context, groups []string) (LeftGroups, error) {
	left, err := c.leaveGroups(ctx, groups)
	if err != nil {
		return left, err
	}
	c.decommissioning.Store(true)
	q := c.opt.Queue
	for rest := q.List(); len(rest) > 0; rest = q.List() {
		removed, err := c.Collect(ctx, rest[:min(len(rest), drainBatch)])
		if err == nil && removed == 0 {
			err = errors.New("the store refuses to delete them")
		}
		if err != nil {
			return left, fmt.Errorf("the objects of %s stay in the store: %w", english.Plural(len(q.List()), "segment", ""), err)
		}
	}
	return left, nil
}

func (c *Collector) leaveGroups(ctx context.Context, groups []string) (left LeftGroups, err error) {
	if len(groups) == 0 || c.opt.Ownership.IsClone() { // a clone is not a member
		return left, nil
	}
	for _, dir := range groups {
		switch last, err := c.opt.Group.Leave(ctx, dir); {
		case err != nil:
			return left, fmt.Errorf("leave the group %s: %w", dir, err)
		case last:
			left.empty = append(left.empty, dir)
		default:
			left.others = true
		}
	}
	c.lastMember.Store(!left.others)
	return left, nil
}

// releaseWithoutWaiting completes a release during a drain, which cannot wait the 20 minutes that
// the protocol takes. While a group has other members, the volume only deletes its reference, and
// their sweeps delete the unreferenced object. The last member runs the whole protocol with short
// waits: the long waits protect volumes that adopt the object based on a stale listing. An upload
// under the volume's own keys has no reference, and always takes the protocol with short waits.
func (c *Collector) releaseWithoutWaiting(ctx context.Context, r *share.Release) error {
	if r.RefID != 0 && !c.wasLastMember(r.Upload) {
		return c.opt.Store.Delete(ctx, r.Upload.Ref(r.RefID))
	}
	g := c.opt.Group
	deletions := &share.Deletions{Group: &share.Group{
		Store: g.Store, Volume: g.Volume, ID: g.ID, NoClaims: g.NoClaims, ClaimTTL: g.ClaimTTL, Wait: drainWait,
	}}
	deletions.Add(share.Release{Upload: r.Upload, RefID: r.RefID})
	_, err := deletions.Finish(ctx, func(int, time.Time) {})
	return err
}

// Drained describes a volume after [Collector.Drain].
type Drained struct {
	Prefix, Name string               // of the volume's keys
	ID           string               // the volume's id
	Epoch        uint64               // of this mount
	Incarnations []marker.Incarnation // in the registry
	Groups       LeftGroups
	// TakenOver is set if the volume was taken over from another disk, whose references to shared
	// objects this disk does not know.
	TakenOver bool
}

// FinalKeys empties the groups without members, lists the store, and returns the keys that remain to be
// deleted: the recovery points if the volume is the cluster's last, the manifests, the heartbeats, the
// backup, and last the owner object.
//
// unknown describes an object that would remain even then, such as an orphan or a leftover of an
// earlier disk. If unknown is not empty, the keys omit this mount's heartbeat, because `tierfs gc`
// and `tierfs restore` find a volume by its heartbeats.
func (c *Collector) FinalKeys(ctx context.Context, v Drained) (keys []string, unknown string, err error) {
	manifests := []string{bucket.VolumeManifestKey(v.Prefix, v.Name)}
	for _, inc := range v.Incarnations {
		manifests = append(manifests, bucket.ManifestKey(v.Prefix, v.Name, inc))
	}
	slices.Sort(manifests)
	keys = slices.Clone(manifests)
	owner := bucket.OwnerKey(v.Prefix, v.Name)
	heartbeat := bucket.HeartbeatKey(v.Prefix, v.Name, v.Epoch)
	state := bucket.ClusterStateKey(v.Prefix, v.Name)
	var backup []objstore.Info
	for o, err := range bucket.PagerBelow(c.opt.Store, bucket.JoinKey(v.Prefix, v.Name)).Objects(ctx) {
		switch _, isManifest := slices.BinarySearch(manifests, o.Key); {
		case err != nil:
			return nil, "", err
		case isManifest, o.Key == owner, o.Key == heartbeat:
		case strings.HasPrefix(o.Key, bucket.HeartbeatPrefix(v.Prefix, v.Name)): // of an earlier mount or a lost disk
			keys = append(keys, o.Key)
		case v.isBackup(o.Key):
			backup = append(backup, o)
		case o.Key == state, strings.HasPrefix(o.Key, bucket.ConfirmationKey(v.Prefix, v.Name, "")):
			keys = append(keys, o.Key)
		default:
			unknown = o.Key
		}
		if unknown != "" {
			break
		}
	}
	if unknown == "" {
		unknown, err = c.leftInGroups(ctx, v)
	}
	if err != nil {
		return nil, "", err
	}
	own, other, err := c.backupKeys(ctx, v, backup)
	if err != nil {
		return nil, "", err
	}
	keys = append(keys, own...)
	unknown = cmp.Or(unknown, other)
	if slices.Contains(keys, state) { // an attach uses no point without a saved state
		points, err := c.pointKeys(ctx, v)
		if err != nil {
			return nil, "", err
		}
		keys = append(points, keys...)
	}
	if unknown != "" {
		return append(keys, owner), unknown, nil
	}
	return append(keys, heartbeat, owner), "", nil
}

// leftInGroups empties the groups that have no member left. It describes a shared object or reference
// that remains and that no sweep will delete, or returns "".
func (c *Collector) leftInGroups(ctx context.Context, v Drained) (string, error) {
	for _, dir := range v.Groups.empty {
		if err := c.deleteUnreferenced(ctx, dir); err != nil {
			return "", err
		}
		if left, err := c.opt.Group.CleanUp(ctx, dir); left != "" || err != nil {
			return left, err
		}
	}
	if v.Groups.others && v.TakenOver {
		return "any references to shared objects from before the change of ownership", nil
	}
	return "", nil
}

// deleteUnreferenced deletes the uploads that earlier members of a group have left to the sweeps of the
// remaining ones. Each deletion takes the sharing protocol, which checks the references again.
func (c *Collector) deleteUnreferenced(ctx context.Context, dir string) error {
	referenced := map[bucket.Stem]bool{}
	err := bucket.PagerBelow(c.opt.Store, dir).Each(ctx, func(o objstore.Info) {
		if k, ok := bucket.ParseSharedKey(dir, o.Key); ok && k.Kind != bucket.KindClaim {
			upload := k.Folder.Upload(k.Upload)
			referenced[upload] = referenced[upload] || k.Kind == bucket.KindRef
		}
	})
	if err != nil {
		return err
	}

	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelReleases)
	for upload, hasReference := range referenced {
		if !hasReference {
			g.Go(func() error { return c.releaseWithoutWaiting(ctx, &share.Release{Upload: upload}) })
		}
	}
	return g.Wait()
}
