package catalog

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore"
)

// A paused mount writes neither records nor recovery points. This file has what the mounts themselves have said.

// lacksByMounts says why all backups of a partition are known to have ended early, or returns "".
func (k *Completeness) lacksByMounts(ctx context.Context, t Topic, name string) string {
	replicas := slices.DeleteFunc(slices.Clone(t.Volumes), func(v *Volume) bool { return !v.backsUp(t, name) })
	if len(replicas) == 0 {
		return ""
	}

	remedy := fmt.Sprintf("if the disk of volume %s has survived, mount it without a broker until its backup has caught up", replicas[0].Name)
	if !slices.ContainsFunc(replicas, func(v *Volume) bool { return !k.skippedLastRound(ctx, v) }) {
		return "the newest records may be missing, because the backup was paused or failing at the unmount; " + remedy
	}

	keptUp := func(v *Volume) bool {
		// A last round is newer than the last status.
		return v.hasBackupIn(tail.Unmounted) || k.summaryOf(ctx, v).BackupAgeSeconds < k.AnnouncedLoss().Seconds()
	}
	if k.pointsContinue() || slices.ContainsFunc(replicas, keptUp) {
		return ""
	}
	return "records may be missing, because the last status of its mounts says that the backup was behind; " + remedy
}

// pointsContinue reports whether the newest point is within the announced loss. Newest must not be nil.
func (k *Completeness) pointsContinue() bool {
	return k.catalog.opt.Now.Sub(k.Newest.Ended) <= k.AnnouncedLoss()
}

// HasSurvivor reports whether another replica of a lost volume's log is running. A heartbeat outlasts its
// mount, and a mount its broker. If the cluster writes points, Kafka must therefore have reported the
// partition lately, and after the volume has missed a round of its backup.
func (k *Completeness) HasSurvivor(lost *Volume, l *Log) bool {
	if len(l.Running) == 0 || k.Newest == nil {
		return len(l.Running) > 0
	}
	then, exists := k.Newest.Log(l.TopicID, NumberOf(l.Name))
	interval := cmp.Or(k.Newest.State.Interval, time.Minute)
	outlived := lost.Unmounted || k.Newest.State.Captured.Sub(lost.lastIndexed(false)) > 2*interval
	return exists && then.End != clusterstate.UnknownEnd && outlived && k.pointsContinue()
}

// backsUp reports whether the volume has a replica of a partition, and its own tail index lists that.
func (v *Volume) backsUp(t Topic, name string) bool {
	lists := func(b *backup) bool {
		view := b.view.Load()
		return !b.earlier && view.State != tail.Disabled && len(view.byName[name]) > 0
	}
	return t.replicaOn(v, name) != nil && slices.ContainsFunc(v.backups, lists)
}

// skippedLastRound reports whether the mount has ended cleanly, but its backup had no round after the broker's stop.
func (k *Completeness) skippedLastRound(ctx context.Context, v *Volume) bool {
	if !v.Unmounted || !v.hasBackupIn(tail.Running) {
		return false
	}
	s := k.summaryOf(ctx, v)
	if !s.BrokerStopped || s.BackupAgeSeconds >= k.AnnouncedLoss().Seconds() {
		return true
	}

	stopped := s.BrokerChanged
	if stopped.IsZero() { // it was before the summary
		info, err := k.catalog.opt.Store.Head(ctx, summary.Key(k.catalog.opt.Prefix, v.Name))
		if err != nil {
			return true
		}
		stopped = info.Modified
	}
	return !slices.ContainsFunc(v.backups, func(b *backup) bool { return !b.earlier && b.view.Load().at.stored.After(stopped) })
}

// hasBackupIn reports whether the volume's own tail index has a state.
func (v *Volume) hasBackupIn(state tail.State) bool {
	return slices.ContainsFunc(v.backups, func(b *backup) bool { return !b.earlier && b.view.Load().State == state })
}

// brokerStopped returns a function for servedUntil.
func (k *Completeness) brokerStopped(ctx context.Context) func(*Volume) time.Time {
	return func(v *Volume) time.Time {
		if s := k.summaryOf(ctx, v); s.BrokerStopped {
			return s.BrokerChanged
		}
		return time.Time{}
	}
}

// summaryOf returns the status summary of a volume's last mount. It is empty if it cannot be read,
// and then proves nothing.
func (k *Completeness) summaryOf(ctx context.Context, v *Volume) *summary.Summary {
	if known, ok := k.summaries.Load(v); ok {
		return known.(*summary.Summary)
	}

	opt := k.catalog.opt
	s, err := summary.Read(ctx, opt.Store, objstore.Info{Key: summary.Key(opt.Prefix, v.Name)})
	if err != nil || s.VolumeID != v.Owner.Volume || s.Epoch != v.Owner.Epoch {
		s = &summary.Summary{}
	}
	k.summaries.Store(v, s)
	return s
}
