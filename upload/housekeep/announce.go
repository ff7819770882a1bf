package housekeep

import (
	"context"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/upload/loop"
)

// AnnounceFirst is the interval between the first two announcements to the other volumes of the
// group. The interval starts short because a cluster starts its brokers at about the same time, and
// then doubles.
const AnnounceFirst = time.Minute

// AnnounceChanges is the shortest time between two announcements that changed partitions cause. It
// limits the requests of a cluster that creates topics continuously.
const AnnounceChanges = 5 * time.Minute

// Announce publishes the volume's partitions to its group, for as long as this mount is the owner.
func (k *Housekeeper) Announce(ctx context.Context) {
	announcements := 0
	var announced []string
	for {
		changed := k.Gate.Changed.Wait()
		if k.Volume.Owner.Err() != nil {
			select {
			case <-ctx.Done():
				return
			case <-changed:
			}
			continue
		}
		partitions := k.tieredPaths()
		try, cancel := context.WithTimeout(ctx, loop.OwnerTimeout)
		shares, err := k.Volume.Member.Announce(try)
		cancel()
		wait := AnnounceFirst
		if err != nil && ctx.Err() == nil {
			k.Log.Debug("cannot list the other volumes of the sharing group; retrying", "err", err)
		} else if shares {
			wait = clock.Backoff(AnnounceFirst, membership.AnnounceInterval, announcements)
			announcements++
			if len(k.Volume.Member.Others()) == 0 {
				wait = min(wait, share.AloneInterval)
			}
			if !slices.Equal(partitions, announced) { // the other replicas may announce them later
				wait = min(wait, AnnounceChanges)
			}
			announced = partitions
		}
		if !k.awaitAnnouncement(ctx, wait, announced) {
			return
		}
	}
}

// awaitAnnouncement waits until the next announcement is due: after wait, or earlier if the
// volume's partitions differ from the announced ones. It returns false if ctx has ended.
func (k *Housekeeper) awaitAnnouncement(ctx context.Context, wait time.Duration, announced []string) bool {
	for step := AnnounceChanges; wait > step; step = AnnounceFirst {
		if !clock.Sleep(ctx, step) {
			return false
		}
		if !slices.Equal(k.tieredPaths(), announced) {
			return true
		}
		wait -= step
	}
	return clock.Sleep(ctx, wait)
}

// tieredPaths returns the sorted paths of the partitions that the volume may upload.
func (k *Housekeeper) tieredPaths() (paths []string) {
	for _, p := range k.Volume.Table.Partitions() {
		if p.Reason() == "" {
			paths = append(paths, p.Path())
		}
	}
	return paths
}
