package volume

import (
	"context"
	"fmt"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/history"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// Open opens a volume. It takes the volume's lock, generates an identity at the first mount, raises
// the epoch and the format, scans the names and markers into the segment table, and finishes or undoes the
// operations that a crash has interrupted. With Options.Behind, the scan may continue after Open
// returns. Open never needs the store. It fails with [backing.ErrServed] if another process is
// serving the volume.
func Open(ctx context.Context, opt Options) (*Volume, error) {
	v := newVolume(opt)
	v.Clock = opt.Clock
	var err error
	v.Disk, err = disk.Open(disk.Options{
		Root: opt.Root, Lock: opt.Lock, Partitions: v.Table.countPartitions, Hook: opt.Step, Log: v.log,
	})
	if err != nil {
		return nil, err
	}
	v.tables = &remote.Tables{StateDir: v.Disk.State, MayWrite: func() bool { return !v.Disk.Reserve.Full() }}
	v.Deletions = deletion.NewQueue(deletion.QueueOptions{Dir: v.Disk.Tombstones, Grace: opt.DeleteGrace, Clock: v.Clock, Step: v.Disk.Step, Log: v.log})
	v.unlinked = newUnlinkedFiles(v.Disk, v.Deletions, v.log)
	v.Tracker = seed.NewTracker(v.Disk, v.seeded, v.log)
	v.writeback.clock.begin(opt.Takeover)
	if err := v.boot(ctx); err != nil {
		_ = v.Close()
		return nil, err
	}
	v.writeback.clock.opened()
	v.Disk.Reserve.Begin(opt.DirtyCap)
	v.Scanner.startBackground()
	v.Scanner.saveHandBack()
	return v, nil
}

// boot reads the volume's state from the disk. After an error, the caller closes the volume.
func (v *Volume) boot(ctx context.Context) (err error) {
	v.registry, err = backing.LoadRegistry(v.Disk.Partitions, v.Disk.Step, v.log)
	if err != nil {
		return err
	}
	v.Owner, err = ownership.Open(v.ownershipOptions())
	if err != nil {
		return err
	}
	v.createStoreParts()
	v.createSteps()
	v.Deletions.Retain(v.compaction.retainsForManifest) // before the keeper, which takes its uploads over
	v.Renewer.pending.Store(v.Disk.Housekeeping.Read().Renew)
	if err := v.Disk.RaiseFormat(v.log); err != nil {
		return err
	}
	v.Deleted, err = v.openKeeper()
	if err != nil {
		return err
	}
	v.resuming = make(chan struct{}, 1)
	v.resuming <- struct{}{}
	v.releaseUploads = func() {}
	if v.HasBackup() {
		v.releaseUploads = v.Deleted.RetainAll()
	}
	v.createHistoryParts()
	v.connectCore()
	if err := v.Table.decideLayout(); err != nil {
		return err
	}
	v.compaction.loadCompacted() // the scan needs the offset at which an unfinished pass began
	if err := v.Tracker.Load(v.opt.Takeover); err != nil {
		return fmt.Errorf("seeded partitions: %w", err)
	}
	v.Stamps.open(v.opt.Takeover)
	return v.Scanner.scan(ctx)
}

// ownershipOptions connects an ownership.Manager to a volume whose registry is loaded.
func (v *Volume) ownershipOptions() ownership.Options {
	location := backing.Location{URL: v.opt.Location, Prefix: v.opt.Prefix}
	if v.opt.Share.Group != "" {
		location.Shared = bucket.JoinKey(v.opt.Share.Prefix, bucket.SharedDir)
	}
	return ownership.Options{
		Root: v.Disk.Root, StateDir: v.Disk.State, Volume: v.owned, Registry: v.registry,
		Store: v.opt.Store, Unconditional: v.opt.Unconditional, Location: location, Name: v.opt.Name,
		TakeOwnership: v.opt.TakeOwnership, Takeover: v.opt.Takeover, Mountpoint: v.opt.Mountpoint, Clock: v.Clock,
		Step: v.Disk.Step, Point: v.Disk.Point, Log: v.log,
	}
}

func (v *Volume) openKeeper() (*history.Keeper, error) {
	sharePrefix := v.opt.Share.Prefix
	if v.opt.Share == (membership.Sharing{}) {
		sharePrefix = v.opt.Prefix
	}
	restored := !v.Disk.Housekeeping.Read().Restored.IsZero() // a restore leaves the final manifests in the store
	return history.Open(history.Options{
		HadBackup: restored || backing.HasTails(v.Disk.State),
		Period:    v.opt.KeepDeleted, History: v.opt.History, StateDir: v.Disk.State, Store: v.opt.Store, Prefix: v.opt.Prefix, SharePrefix: sharePrefix,
		Queue: v.Deletions, Registry: v.registry, Clock: v.Clock, Step: v.Disk.Step, Point: v.Disk.Point, Log: v.log,
		Volume: history.Volume{
			Identity: func() backing.Identity {
				id := v.Owner.Identity()
				return backing.Identity{ID: id.ID, Name: id.Name}
			},
			CheckOwner: v.Owner.CheckDeletion,
			InUse:      v.references.inUse,
		},
	})
}
