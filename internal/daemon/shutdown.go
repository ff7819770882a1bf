package daemon

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/daemon/process"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
	"github.com/tierfs/tierfs/internal/volume/history"
	"github.com/tierfs/tierfs/internal/volume/ownership"

	"golang.org/x/sys/unix"
)

// These timeouts bound the store requests of an unmount, because a host's shutdown waits for them.
const (
	decommissionTimeout = time.Minute      // for deletions
	manifestTimeout     = 10 * time.Second // for the last heartbeat and the last manifests
)

// end closes all components after the unmount. If the server has failed and the mount still exists,
// end returns the error and changes nothing, as a crash would, and the supervisor starts the next
// daemon.
func (d *daemon) end() error {
	if err := d.server.Err(); err != nil {
		d.api.unmounter.finish(admin.UnmountResult{})
		return err
	}
	d.env.NotifyStopping()
	if err := errors.Join(d.closeComponents(), d.stillMounted(), d.keeper.DropAll()); err != nil {
		return err
	}
	d.log.Info("unmounted", "mountpoint", d.cfg.Mount.Mountpoint)
	return nil
}

// closeComponents makes the last uploads of a volume that the broker no longer uses, and closes everything.
func (d *daemon) closeComponents() error {
	d.ended = true
	stopped := d.closers.closeLast() // stops the background loops, which must no longer use the volume
	d.api.unmounter.finish(d.finishVolume())
	d.recordCleanUnmount()
	return errors.Join(stopped, d.closers.closeAll())
}

// recordCleanUnmount lets the next mount evict the uploaded segments without reading them again.
func (d *daemon) recordCleanUnmount() {
	if !d.unmounted() {
		return
	}
	if err := d.volume.Stamps.Unmounted(); err != nil {
		d.log.Warn("cannot record the unmount; the next mount will read uploaded segments again before it evicts them", "err", err)
	}
}

// finishManifests uploads the final manifests after the unmount.
func (d *daemon) finishManifests() {
	ctx, cancel := context.WithTimeout(context.Background(), manifestTimeout)
	defer cancel()
	d.manifests.Finish(ctx)
}

// finishVolume runs after the unmount. It uploads the final manifests, and removes the volume from
// the store if tiering is off for all topics.
func (d *daemon) finishVolume() (result admin.UnmountResult) {
	if !d.unmounted() {
		return result
	}
	d.finishBackup()
	d.finishManifests()

	ctx, cancel := context.WithTimeout(context.Background(), decommissionTimeout)
	defer cancel()
	result.Leaving, _ = backing.TieringOff(d.volume.Disk.State) // PrepareDecommission logs an error
	ready, err := d.volume.PrepareDecommission(ctx)
	if ready {
		err = d.decommission(ctx)
	}
	log := d.log.With("store", d.conn.Location)
	if err == nil {
		if d.decommissioned {
			log.Info("the volume was removed from the store; objects that it shared now belong to the remaining volumes")
		}
		return result
	}

	const left = "tiering is off for all topics, but the store still has objects of the volume"
	fix := d.decommissionFix(ready, err)
	log.Warn(left, "err", err, "fix", fix)
	result.Failure = fmt.Sprintf("%s: %v; %s", left, err, fix)
	return result
}

// decommission removes the volume from the store.
func (d *daemon) decommission(ctx context.Context) error {
	if d.table.Paused() {
		return errors.New("deletions are paused")
	}

	d.deleteSummary(ctx)
	var err error
	d.decommissioned, err = d.volume.Decommission(ctx)
	if d.decommissioned {
		_ = backing.SetHasTails(d.volume.Disk.State, false) // after an error, the unmount only keeps a file
	}
	return err
}

// decommissionFix returns what an operator can do after an error. ready is set if no file needs the store.
func (d *daemon) decommissionFix(ready bool, err error) string {
	advice := storeconn.Advice(d.cfg, human.Flag("--config", process.ConfigFileOf(d.keeper)))
	gc := fmt.Sprintf("if no other copy of this directory needs the objects, run `tierfs gc %s --yes %s` after 15 minutes, "+
		"with credentials that allow deletion", advice.From(), d.volume.Owner.Identity().Name)
	repeat := fmt.Sprintf("mount again, run `tierfs rehydrate --off %s`, and unmount", human.ShellQuote(d.cfg.Mount.Mountpoint))
	switch {
	case errors.Is(err, ownership.ErrNotOwner): // another mount may need the objects
		return "only the volume's owner deletes them; see docs/reference/problems.md#not-owner"
	case d.decommissioned:
		return gc
	case !ready, errors.Is(err, history.ErrKept): // gc could delete the only copy
		return repeat
	}
	return repeat + "; or, " + gc
}

// releaseBackingDir closes the backing directory. If the directory is not mounted, it is first
// handed back to the broker, provided that all segments are local.
func (d *daemon) releaseBackingDir() error {
	if d.unmounted() {
		d.dir.handBack(d.ended, d.decommissioned)
	}
	return unix.Close(d.dir.FD)
}

// unmounted reports whether the mount is gone. After a failed takeover, the mount remains for the
// next daemon.
func (d *daemon) unmounted() bool {
	if d.takeover && !d.ended {
		return false
	}
	if d.server == nil {
		return true
	}
	m, mounted, err := mountinfo.At(d.cfg.Mount.Mountpoint)
	return err == nil && (!mounted || m.Source != d.admin.Name())
}

// stillMounted returns an error if the FUSE session has ended but the mount still exists. The dead
// mount is left in place, so that no broker starts directly on the backing directory.
func (d *daemon) stillMounted() error {
	point := d.cfg.Mount.Mountpoint
	m, mounted, err := mountinfo.At(point)
	if err == nil && mounted && m.Source == d.admin.Name() {
		return fmt.Errorf("%s: the kernel closed the FUSE connection; run `tierfs mount` again to replace the dead mount", point)
	}
	return err
}

// deleteSummary deletes the summary of a volume that is about to be decommissioned. Afterwards, a
// directory store would no longer be recognized as the volume's. Readers ignore a summary that remains.
func (d *daemon) deleteSummary(ctx context.Context) {
	if d.volume.Owner.Err() != nil {
		return
	}
	name := d.volume.Owner.Identity().Name
	key := summary.Key(d.cfg.Store.Prefix, name)
	if err := d.conn.Unobserved().Delete(ctx, key); err != nil {
		d.log.Info("the volume's status summary stays in the store; `tierfs gc --from STORE "+name+" --yes` can delete it",
			"object", key, "err", err)
	}
}
