package gc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
)

var (
	// ErrNothingToRemove is returned if the store has nothing to remove.
	ErrNothingToRemove = errors.New("not found")
	// ErrInUse is returned if a mount uses the volume.
	ErrInUse = errors.New("the volume is in use")
	// ErrNewerVersion is returned if a later version of tierfs has written objects of the volume.
	ErrNewerVersion = errors.New("a newer version of tierfs has written objects of the volume")
	// ErrUndecided is returned if the store does not show what another volume needs.
	ErrUndecided = errors.New("the store does not show which objects are still needed")
	// ErrNeeded is returned by a run that has deleted everything except what other volumes need.
	ErrNeeded = errors.New("other volumes still need some of its objects")
)

// Options select the part of a store to use.
type Options struct {
	Store       *bucket.Bucket
	Prefix      string // key prefix of the volumes
	SharePrefix string // key prefix of shared objects
	// Wait is [share.Group.Wait].
	Wait time.Duration
	// Progress is called with the number of objects that a step has handled; total is 0 if unknown.
	// It may be nil.
	Progress func(step string, done, total int64)
	// Waiting is called once, when a run begins to wait, with [Plan.SharedSegments] and the expected end
	// of all waits. It may be nil.
	Waiting func(uploads int, until time.Time)
}

func (o Options) progress(step string, done, total int64) {
	if o.Progress != nil {
		o.Progress(step, done, total)
	}
}

// open returns the catalog, and the time by the store's clock or this machine's, whichever is earlier.
// With read-only credentials it is this machine's time.
func (o Options) open(ctx context.Context) (*catalog.Catalog, time.Time, error) {
	now, err := objstore.Clock(ctx, o.Store, o.Prefix)
	if errors.Is(err, objstore.ErrAuth) {
		now = time.Now()
		err = nil
	}
	if err != nil {
		return nil, now, fmt.Errorf("read the store's clock: %w", err)
	}
	now = clock.NotAfter(now, time.Now())

	c, err := catalog.Open(ctx, catalog.Options{Store: o.Store, Prefix: o.Prefix, SharePrefix: o.SharePrefix, Now: now})
	return c, now, err
}

// State says whether a volume is still in use, as far as the store shows.
type State string

// The states of a volume.
const (
	// InUse means that the volume's mount has just written a heartbeat or uploaded a segment.
	InUse State = "in use"
	// MayBeInUse means that the volume has no recent heartbeat, but its broker may only be down for
	// a repair.
	MayBeInUse State = "may be in use"
	// Unmounted means that the volume's last mount ended cleanly. Its disk may still be mounted
	// again.
	Unmounted State = "unmounted"
	// Gone means that the volume's mount once wrote heartbeats, but has written none for a week.
	Gone State = "gone"
	// Replaced means that another volume has taken the volume's name, or another cluster the volume.
	Replaced State = "replaced"
)

const (
	// goneAfter is how long a volume must have written no heartbeat to count as gone.
	goneAfter = 7 * 24 * time.Hour
	// inFlight is how long after an unmount a request of that mount may still take effect.
	inFlight = time.Minute
)

// stateOf classifies a volume. seen is when tierfs last wrote an object of it, by the store's
// clock.
func stateOf(v *catalog.Volume, seen, now time.Time) State {
	switch age := now.Sub(seen); {
	case v.Owner.WritesHeartbeats && age > goneAfter:
		return Gone
	case v.Unmounted && seen.Sub(v.Heartbeat) <= inFlight:
		return Unmounted
	case age <= bucket.HeartbeatTimeout:
		return InUse
	}
	return MayBeInUse
}

// Volume is one entry of [List].
type Volume struct {
	Name  string
	Node  string    // the broker's node id; empty if unknown
	Seen  time.Time // when tierfs last wrote an object of it, by the store's clock
	State State
	Clone bool // it comes from `restore --as` or a forked disk
	// Earlier is set if another volume had this name before. That volume's objects are included in
	// this entry.
	Earlier bool
	catalog.Usage
}

// List returns the volumes under the prefix, by name.
func List(ctx context.Context, o Options) ([]Volume, error) {
	c, now, err := o.open(ctx)
	if err != nil {
		return nil, err
	}
	usage, err := c.Usage(ctx)
	if err != nil {
		return nil, err
	}
	var volumes []Volume
	for _, v := range c.Volumes() {
		own, err := listOwn(ctx, o, v.Name)
		if err != nil {
			return nil, err
		}
		earlier, err := findEarlier(ctx, o.Store, v, own)
		if err != nil {
			return nil, err
		}
		if !own.seen.IsZero() {
			volumes = append(volumes, Volume{
				Name: v.Name, Node: v.Node, Seen: own.seen, State: stateOf(v, own.seen, now),
				Clone: v.Clone(), Earlier: earlier != nil, Usage: usage[v.Name],
			})
		}
	}
	return volumes, nil
}
