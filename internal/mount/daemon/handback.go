package daemon

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/base/reserve"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/mountinfo"
	"github.com/tierfs/tierfs/tier"
)

// prepareSource prepares the backing directory for a mount. It creates the guard directory, which
// keeps a broker from starting without tierfs, and restores the state that an earlier mount has
// parked.
func (d *daemon) prepareSource() error {
	// The guard is created first, because some file systems list the older of two entries first.
	if err := backing.Guard(d.source.FD, d.readme()); err != nil {
		if !reserve.NoSpace(err) || !d.source.Known {
			return fmt.Errorf("%s: %w", d.cfg.Mount.Source, err)
		}
		d.log.Warn("the disk or a quota has no space for the guard directory that stops a broker from starting without tierfs", "source", d.cfg.Mount.Source, "err", err)
	}
	if err := backing.Unpack(d.source.FD); err != nil {
		return fmt.Errorf("%s: %w", d.cfg.Mount.Source, err)
	}
	return nil
}

// restrictSource makes the backing directory accessible to root only, just before the mount covers
// it. It also restores Kafka's recovery points if a broker has emptied them.
func (d *daemon) restrictSource() error {
	if err := d.volume.CloseSource(); err != nil {
		return err
	}
	returned, err := backing.RestoreRecoveryPoints(d.source.FD)
	if err != nil {
		d.log.Warn("Kafka's recovery points could not be restored; Kafka may read every segment at startup", "source", d.cfg.Mount.Source, "err", err)
	}
	if returned {
		d.log.Info("restored Kafka's recovery points, which a broker startup without the mount had emptied", "source", d.cfg.Mount.Source)
	}
	return nil
}

// readme returns the text for an operator who inspects the backing directory while it is unmounted.
func (d *daemon) readme() string {
	const text = `Do not start the broker on this directory, and do not remove anything here.

%[1]s
belongs to a broker whose old log segments are in an object store:
%[3]s
Those segments are not on this disk. tierfs provides the whole log, but it is not mounted now.
Without the mount, %[4]s treat the old segments as lost and drop them from the log.

What to do:

    tierfs mount %[1]s%[2]s       (with the usual settings; or start its systemd unit)

and then start the broker.

These lines in a broker's log also mean that tierfs is not mounted:

    %[5]s

chown, chmod and rm do not help. If no segment is evicted, an unmount returns the log directory
to the broker automatically, and removes this guard directory.
`
	point := ""
	if d.cfg.Mount.Mountpoint != d.cfg.Mount.Source {
		point = " " + d.cfg.Mount.Mountpoint
	}
	var brokers, lines []string
	for _, b := range layout.Brokers() {
		if b.Kind() != layout.Generic {
			brokers = append(brokers, b.Name())
			lines = append(lines, b.UnmountedErrors(d.cfg.Mount.Source)...)
		}
	}
	return fmt.Sprintf(text, d.cfg.Mount.Source, point, d.conn.Location, strings.Join(brokers, " and "), strings.Join(lines, "\n    "))
}

// These timeouts bound the store requests of an unmount, because a host's shutdown waits for them.
const (
	decommissionTimeout = time.Minute      // for deletions
	manifestTimeout     = 10 * time.Second // for the last heartbeat and the last manifests
)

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
	var err error
	d.decommissioned, err = d.volume.Withdraw(ctx)
	if d.decommissioned {
		_ = backing.SetHasTails(d.volume.StateDir(), false) // after an error, the unmount only keeps a file
	}
	const (
		left = "tiering is off for all topics, but the store still has objects of the volume"
		byGC = "if no other copy of this directory needs them, run this command after 15 minutes, with the mount's store settings and credentials that allow deletion"
	)
	log := d.log.With("store", d.conn.Location)
	gc := "tierfs gc --from STORE --yes " + d.volume.Identity().Name
	switch {
	case err == nil && d.decommissioned:
		log.Info("the volume was removed from the store; objects that it shared now belong to the remaining volumes")
	case err == nil: // some topic is still tiered
	case errors.Is(err, tier.ErrNotOwner): // another mount may need the objects
		log.Warn(left+"; only its owner deletes them", "err", err)
	case d.decommissioned:
		log.Warn(left+"; "+byGC, "command", gc, "err", err)
	default: // .tierfs records the remaining work
		log.Warn(left+"; to delete them, mount and unmount again, or, "+byGC, "command", gc, "err", err)
	}
}

// releaseSource closes the backing directory. If the directory is not mounted, it is first handed
// back to the broker, provided that all segments are local. A failed startup on a directory that a
// version without hand-back last used only removes the guard, so that this version can still mount
// the directory. A restored directory looks the same, and must keep its wipe guard.
func (d *daemon) releaseSource() error {
	var err error
	switch {
	case !d.unmounted():
	case d.source.Older && !d.ended:
		err = backing.RemoveGuard(d.source.FD)
	default:
		d.handBack()
	}
	return errors.Join(err, unix.Close(d.source.FD))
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

// handBack returns the backing directory to the broker if no segment is evicted, and logs whether
// the broker may run without tierfs.
func (d *daemon) handBack() {
	path := d.cfg.Mount.Source
	left, err := backing.HandBack(context.Background(), d.source.FD)
	switch {
	case err != nil:
		d.log.Warn("the backing directory may remain inaccessible to the broker; to fix that, mount and unmount again", "source", path, "err", err)
	case !d.ended: // the startup failed, and reports its own error
	case left.Evicted > 0:
		if err := d.backUpState(); err != nil {
			d.log.Warn("the backup copy of .tierfs could not be updated; keep your own backup", "source", path, "err", err)
		}
		segments := any(left.Evicted)
		if left.More {
			segments = fmt.Sprint(left.Evicted, " or more")
		}
		d.log.Warn("do not start the broker on this directory before the next `tierfs mount`: evicted segments are only in the store",
			"source", path, "segments", segments, "first", left.First)
	case left.Uploads:
		d.log.Info("no segment is evicted: the broker may also run without tierfs; .tierfs records the uploads for the next mount", "source", path)
	case d.decommissioned:
		d.log.Info("tiering is off for all topics: the backing directory is a plain directory again", "source", path)
	default:
		d.log.Info("nothing was uploaded: the backing directory is as it was before the mount", "source", path)
	}
}

// backUpState updates the copy of the state in the guard directory. It runs only after a successful
// mount, because state that fails a startup must not replace a good copy.
func (d *daemon) backUpState() error {
	// The guard is missing if the mount was created on a full disk, or by a version without guards.
	if err := backing.Guard(d.source.FD, d.readme()); err != nil {
		return err
	}
	return errors.Join(backing.SaveState(d.source.FD), backing.SaveRecoveryPoints(d.source.FD))
}
