package daemon

import "github.com/tierfs/tierfs/upload/housekeep"

// housekeeping returns the housekeeping options from the settings.
func (d *daemon) housekeeping() housekeep.Options {
	c := &d.cfg.Housekeeping
	return housekeep.Options{
		Store:          d.conn.Checks,
		Prefix:         d.cfg.Store.Prefix,
		Interval:       c.Interval.Std(),
		Requests:       c.RequestQuota,
		SweepInterval:  c.OrphanSweepInterval.Std(),
		MinAge:         c.OrphanMinAge.Std(),
		VerifyInterval: c.VerifyInterval.Std(),
		IdleTimeout:    c.IdleTimeout.Std(),
		IdleRate:       c.IdleThresholdRPS,
		Answered:       d.metrics.Fuse.Completed,
		Metrics:        d.metrics.Housekeeping,
	}
}
