package daemon

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/base/text"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/mount/storeconn"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/mountinfo"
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
		return err
	}
	d.supervisor.notify("stopping", d.keeper.Stopping)
	d.ended = true
	stopped := d.closers.closeLast() // stops the background loops, which must no longer use the volume
	d.decommission()
	d.recordCleanUnmount()
	if err := errors.Join(stopped, d.closers.closeAll(), d.stillMounted(), d.keeper.DropAll()); err != nil {
		return err
	}
	d.log.Info("unmounted", "mountpoint", d.cfg.Mount.Mountpoint)
	return nil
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

// decommission runs after the unmount. It uploads the final manifests, and removes the volume from
// the store if tiering is off for all topics.
func (d *daemon) decommission() {
	if !d.unmounted() {
		return
	}
	d.finishBackup()
	d.finishManifests()
	if d.table.Paused() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), decommissionTimeout)
	defer cancel()
	d.deleteSummary(ctx)
	var err error
	d.decommissioned, err = d.volume.Decommission(ctx)
	if d.decommissioned {
		_ = backing.SetHasTails(d.volume.Disk.State, false) // after an error, the unmount only keeps a file
	}
	const (
		left = "tiering is off for all topics, but the store still has objects of the volume"
		byGC = "if no other copy of this directory needs them, run this command after 15 minutes, with the mount's store settings and credentials that allow deletion"
	)
	log := d.log.With("store", d.conn.Location)
	advice := storeconn.Advice(d.cfg, text.Flag("--config", configFileOf(d.keeper, d.options)))
	gc := "tierfs gc " + advice.From() + " --yes " + d.volume.Owner.Identity().Name
	switch {
	case err == nil && d.decommissioned:
		log.Info("the volume was removed from the store; objects that it shared now belong to the remaining volumes")
	case err == nil: // some topic is still tiered
	case errors.Is(err, ownership.ErrNotOwner): // another mount may need the objects
		log.Warn(left+"; only its owner deletes them", "err", err)
	case d.decommissioned:
		log.Warn(left+"; "+byGC, "command", gc, "err", err)
	default: // .tierfs records the remaining work
		log.Warn(left+"; to delete them, mount and unmount again, or, "+byGC, "command", gc, "err", err)
	}
}

// releaseBackingDir closes the backing directory. If the directory is not mounted, it is first
// handed back to the broker, provided that all segments are local. A failed startup on a directory
// that a version without hand-back last used only removes the guard, so that this version can still
// mount the directory. A restored directory looks the same, and must keep its wipe guard.
func (d *daemon) releaseBackingDir() error {
	var err error
	switch {
	case !d.unmounted():
	case d.dir.Older && !d.ended:
		err = backing.RemoveGuard(d.dir.FD)
	default:
		d.dir.handBack(d.ended, d.decommissioned)
	}
	return errors.Join(err, unix.Close(d.dir.FD))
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
