package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
)

// backingDir takes the backing directory from the broker before a mount, and hands it back after
// the unmount.
type backingDir struct {
	*preflight.BackingDir
	cfg      *config.Config
	log      *slog.Logger
	location string // the URL of the store; empty until the store is open
}

// prepare prepares the backing directory for a mount. It creates the guard directory, which
// keeps a broker from starting without tierfs, and restores the state that an earlier mount has
// parked.
func (d *backingDir) prepare() error {
	// The guard is created first, because some file systems list the older of two entries first.
	if err := backing.Guard(d.FD, d.readme()); err != nil {
		if !linux.NoSpace(err) || !d.Known {
			return fmt.Errorf("%s: %w", d.cfg.Mount.Source, err)
		}
		d.log.Warn("the disk or a quota has no space for the guard directory that stops a broker from starting without tierfs", "source", d.cfg.Mount.Source, "err", err)
	}
	if err := backing.Unpack(d.FD); err != nil {
		return fmt.Errorf("%s: %w", d.cfg.Mount.Source, err)
	}
	return nil
}

// restrict makes the backing directory accessible to root only, just before the mount covers
// it. It also restores Kafka's recovery points if a broker has emptied them.
func (d *backingDir) restrict(volume *volume.Volume) error {
	if err := volume.Disk.RestrictAccess(); err != nil {
		return err
	}
	returned, err := backing.RestoreRecoveryPoints(d.FD)
	if err != nil {
		d.log.Warn("Kafka's recovery points could not be restored; Kafka may read every segment at startup", "source", d.cfg.Mount.Source, "err", err)
	}
	if returned {
		d.log.Info("restored Kafka's recovery points, which a broker startup without the mount had emptied", "source", d.cfg.Mount.Source)
	}
	return nil
}

// handBack returns the backing directory to the broker if no segment is evicted, and logs whether
// the broker may run without tierfs. served is false after a failed startup.
func (d *backingDir) handBack(served, decommissioned bool) {
	path := d.cfg.Mount.Source
	left, err := backing.HandBack(context.Background(), d.FD)
	if left.Unreadable != "" {
		d.log.Warn("a file has a name of tierfs but other content, and the broker cannot read it; remove it before the broker runs without tierfs",
			"source", path, "file", left.Unreadable)
	}

	switch {
	case err != nil:
		d.log.Warn("the backing directory may remain inaccessible to the broker; to fix that, mount and unmount again", "source", path, "err", err)
	case !served: // the startup failed, and reports its own error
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
	case decommissioned:
		d.log.Info("tiering is off for all topics: the backing directory is a plain directory again", "source", path)
	default:
		d.log.Info("nothing was uploaded: the backing directory is as it was before the mount", "source", path)
	}
}

// backUpState updates the copy of the state in the guard directory. It runs only after a successful
// mount, because state that fails a startup must not replace a good copy.
func (d *backingDir) backUpState() error {
	// The guard is missing if the mount was created on a full disk, or by a version without guards.
	if err := backing.Guard(d.FD, d.readme()); err != nil {
		return err
	}
	return errors.Join(backing.SaveState(d.FD), backing.SaveRecoveryPoints(d.FD))
}

// readme returns the text for an operator who inspects the backing directory while it is unmounted.
func (d *backingDir) readme() string {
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
	return fmt.Sprintf(text, d.cfg.Mount.Source, point, d.location,
		strings.Join(brokers, " and "), strings.Join(lines, "\n    "))
}

// misplaced reports whether the volume was claimed in another bucket or prefix.
func (d *backingDir) misplaced() bool {
	state, err := backing.OpenState(d.FD)
	if err != nil {
		return true
	}
	defer state.Close()
	var epoch backing.Epoch
	if err := state.ReadJSON(backing.EpochFile, &epoch); err != nil || epoch.Location == nil {
		return false
	}
	here := backing.Location{URL: d.location, Prefix: d.cfg.Store.Prefix}
	if here.IsDirectory() && epoch.Location.IsDirectory() {
		here.URL = ""
	}
	return !epoch.Location.SameStore(here)
}
