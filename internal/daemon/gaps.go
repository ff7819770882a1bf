package daemon

import (
	"context"
	"errors"
	"fmt"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/recovery/loggap"
)

// repairGaps repairs the offset gaps that a dead mount has left, before the volume is opened. A
// takeover loses no writes, and only reports the earlier repairs.
func (d *daemon) repairGaps(ctx context.Context) error {
	d.setAside = loggap.Watch(d.dir.FD)
	if d.takeover {
		return nil
	}
	err := loggap.Repair(ctx, loggap.Options{Root: d.dir.FD, Layout: settings.Layout(d.cfg), Log: d.log})
	switch {
	case errors.Is(err, backing.ErrServed):
		return preflight.LockedError(d.cfg.Mount.Source)
	case err != nil:
		return fmt.Errorf("%s: %w", d.cfg.Mount.Source, err)
	}
	return nil
}
