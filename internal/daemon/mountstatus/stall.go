package mountstatus

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

// This file keeps a mount visible while its disk stalls. Only Reporter.collect may wait for
// the disk or for a lock. A request waits briefly for it, and otherwise gets the last known status.

const (
	statusTimeout = time.Second
	// statusRefresh bounds the age of the last known status of a mount that gets no requests.
	statusRefresh = time.Minute
)

// latest returns the current or the last known state. It waits for at most statusTimeout.
func (r *Reporter) latest() collected {
	c, age := r.collected.Get()
	c.status = withStall(c.status, age, r.src.Disk.StalledSince())
	return c
}

// withStall adds its age and a stall of the disk to a status. stalledSince is zero if there is
// none.
func withStall(s status.Status, age time.Duration, stalledSince time.Time) status.Status {
	if age == 0 && stalledSince.IsZero() {
		return s
	}
	s.StaleSeconds = age.Seconds()
	s.Disk.StalledSince = stalledSince

	// The rules get the time of the figures. A condition that had just begun would otherwise seem to
	// last.
	s.Problems = health.Problems(&s, time.Now().Add(-age))

	// The broker may have committed records since then, which the backup has not seen.
	if s.Backup != nil && s.Backup.State == "on" {
		s.Backup = new(*s.Backup)
		s.Backup.AgeSeconds += age.Seconds()
		if !stalledSince.IsZero() {
			s.Backup.AgeSeconds = max(s.Backup.AgeSeconds, time.Since(stalledSince).Seconds())
		}
	}
	return s
}

// refresh collects the status from time to time, until ctx ends.
func (r *Reporter) refresh(ctx context.Context) {
	for delay := time.Duration(0); clock.Sleep(ctx, delay); delay = statusRefresh {
		r.collected.Get()
	}
}
