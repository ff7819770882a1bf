package clusterwatch

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
)

// chooseRole decides whether this round follows another mount, which reads the whole state and
// writes the points. It returns that mount's lease, or nil. current is the cluster's list of topics.
//
// The mount that has written the lease last keeps it. If several step in at once, all but one of
// them follow again in their next round.
func (w *Watcher) chooseRole(ctx context.Context, current *clusterstate.State) *clusterstate.Lease {
	b := w.opt.Backup
	ctx, cancel := storeContext(ctx)
	defer cancel()
	l, err := clusterstate.ReadLease(ctx, b.Store, b.Prefix, current.Cluster)
	if err != nil {
		if !errors.Is(err, objstore.ErrNotFound) {
			w.opt.Log.Debug("cannot read which mount writes the recovery points", "err", err)
		}
		return nil
	}
	// A lease that has changed since the last round is valid, whatever the two clocks say.
	changed := !w.leaseWritten.IsZero() && !l.Written.Equal(w.leaseWritten)
	w.leaseWritten = l.Written
	if l.Series != 0 && !w.isOwn(l, current) && !current.IsEmpty() {
		return nil
	}

	valid := changed || w.opt.Clock.Now().Sub(l.Written).Abs() < l.Timeout
	// The writer decides how long the state and the points keep a deleted topic, and the history.
	follows := l.Volume != b.Volume() && valid && l.KeepDeleted >= b.KeepDeleted && l.History >= b.History()
	isDue := l.Volume != b.Volume() && !l.Saved.Equal(w.copied) && (!follows || w.copyIsDue(l))
	isUnknown := follows && !w.isOwn(l, current) && !current.IsEmpty()
	if isDue || isUnknown {
		if err := w.copyState(ctx, l, current, valid); err != nil {
			w.opt.Log.Debug("cannot read the cluster state of another volume", "volume", l.Volume, "err", err)
		}
	}
	if w.isOwn(l, current) && l.Point.After(w.progress.Load().Point) {
		w.progress.Store(&l.Progress)
	}

	// A cluster without topics has nothing to save, and its points would only hide those of the other cluster.
	if follows && (w.isOwn(l, current) || current.IsEmpty()) {
		return l
	}
	return nil
}

// isOwn reports whether a lease is known to be of this cluster, and not of another one with the same id.
func (w *Watcher) isOwn(l *clusterstate.Lease, current *clusterstate.State) bool {
	if l.Series != 0 {
		return l.Series == current.Series()
	}
	return l.Volume == w.peer || l.Volume == w.opt.Backup.Volume()
}

// NewestPoint returns when the state of the newest known point was captured, or zero. A follower reads
// the lease for that.
func (w *Watcher) NewestPoint(ctx context.Context) time.Time {
	b, latest := w.opt.Backup, w.Latest()
	if w.followed.Load() != nil && latest != nil && !b.Suspended() {
		// The next round reports an error.
		if l, err := clusterstate.ReadLease(ctx, b.Store, b.Prefix, latest.Cluster); err == nil {
			return l.Point
		}
	}
	return w.progress.Load().Point
}

// CopyRate is the number of bytes per interval that a follower downloads for its copies of the state,
// at most and on average.
const CopyRate = 128 << 10

// copyIsDue reports whether a follower's state is too old. Each volume keeps a copy of the state, so
// that the state outlasts the removal of the writer's volume.
func (w *Watcher) copyIsDue(l *clusterstate.Lease) bool {
	if w.state == nil {
		return true
	}
	if time.Now().Before(w.nextCopy) {
		return false
	}
	topics, _ := knownNames(w.state)
	return len(topics) != l.Topics || l.Saved.Sub(w.state.Captured).Abs() >= clusterstate.RefreshIntervals*w.opt.Interval
}

// copyState continues the state that the lease's volume has saved. That may be the state of
// another cluster with the same id, which is left alone.
func (w *Watcher) copyState(ctx context.Context, l *clusterstate.Lease, current *clusterstate.State, valid bool) error {
	b := w.opt.Backup
	other, err := clusterstate.Read(ctx, b.Store, b.Prefix, l.Volume)
	if err != nil {
		return err
	}
	w.copied = l.Saved
	if info, err := b.Store.Head(ctx, bucket.ClusterStateKey(b.Prefix, l.Volume)); err == nil {
		w.nextCopy = time.Now().Add(w.opt.Interval / CopyRate * time.Duration(info.Size))
	}
	if other == nil || other.Cluster != current.Cluster {
		return nil
	}
	bothEmpty := valid && current.IsEmpty() && other.IsEmpty()
	if current.SharesTopic(other) {
		w.peer = l.Volume
	} else if !bothEmpty {
		return nil
	}
	other.Directory = current.Directory
	own := predecessor(w.state, other)
	newer, older := other, own
	isMisdated := own.Captured.Sub(w.opt.Clock.Now()) > clock.Tolerance
	if own.Captured.After(other.Captured) && !isMisdated {
		newer, older = own, other
	}
	// The older state contributes only deleted topics. Any other topic would return after it has
	// expired from the newer state.
	deleted := *older
	deleted.Topics = slices.DeleteFunc(slices.Clone(older.Topics), func(t clusterstate.Topic) bool {
		return t.Deleted.IsZero() || w.opt.Clock.Earliest().Sub(t.Deleted) >= b.KeepDeleted
	})
	w.state = clusterstate.Merge(newer, &deleted)
	w.state.Earlier = own.Earlier
	return nil
}

// narrow removes the topics whose settings a follower does not need. It keeps the names that begin
// with two underscores, which [Options.LocalTopics] may omit.
func (l listing) narrow(local []string) {
	slices.Sort(local)
	remote := func(name string) bool {
		_, found := slices.BinarySearch(local, name)
		return !found && !strings.HasPrefix(name, "__")
	}
	maps.DeleteFunc(l.topics, func(name string, _ clusterstate.Topic) bool { return remote(name) })
	maps.DeleteFunc(l.errors, func(name string, _ error) bool { return remote(name) })
}
