package daemon

import (
	"context"
	"errors"
	"fmt"

	"github.com/tierfs/tierfs/internal/loggap"
	"github.com/tierfs/tierfs/internal/preflight"
	"github.com/tierfs/tierfs/internal/settings"
	"github.com/tierfs/tierfs/internal/source"
)

// repairGaps repairs the offset gaps that a dead mount has left, before the volume is opened. A
// takeover loses no writes, and only reports the earlier repairs.
func (d *daemon) repairGaps(ctx context.Context) error {
	d.setAside = loggap.Watch(d.source.FD)
	if d.takeover {
		return nil
	}
	err := loggap.Repair(ctx, loggap.Options{Root: d.source.FD, Layout: settings.Layout(d.cfg), Log: d.log})
	switch {
	case errors.Is(err, source.ErrServed):
		return preflight.LockedError(d.cfg.Mount.Source)
	case err != nil:
		return fmt.Errorf("%s: %w", d.cfg.Mount.Source, err)
	}
	return nil
}
