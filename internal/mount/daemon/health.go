package daemon

import (
	"errors"
	"maps"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/fs"
	"github.com/tierfs/tierfs/internal/base/reserve"
	"github.com/tierfs/tierfs/internal/mount/health"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/dirstore"
	"github.com/tierfs/tierfs/tier"
	"github.com/tierfs/tierfs/upload"
)

// addHealth adds the health of the mount to a status, and then derives the list of problems from
// the complete status.
func (d *daemon) addHealth(s *admin.Status, b *upload.Status) {
	now := time.Now()
	s.Started = d.startTime
	s.SetAside = d.setAside()
	s.Fenced = b.Fenced
	s.SilentVolumes = silentList(b.Silent)
	for _, dir := range slices.Sorted(maps.Keys(b.Strays)) {
		s.Strays = append(s.Strays, admin.Stray{Path: dir, RemoteBytes: b.Strays[dir]})
	}
	s.Disowned = errors.Is(b.Owner, tier.ErrNotOwner)
	if since := d.pausedSince.Load(); b.Paused && since != nil {
		s.PausedSince = *since
	}
	s.WaitingSince = make(map[string]time.Time)
	for why, since := range b.WaitingSince {
		s.WaitingSince[string(why)] = since
	}
	s.Alerts = d.alerts()
	s.Disk = d.disk()
	s.Disk.Growth = d.history.DiskGrowth()
	s.RecoveryTest = d.recoveryStatus()
	s.Risks = d.risks.List(d.settings().Retention.AcceptRisks)
	s.Lifecycle = d.lifecycle.status.Load()
	s.Host = d.hostStatus()
	s.StartupError = message(d.background.BrokerReadsError())
	s.BusyHandlers = d.volume.BusyHandlers()
	if r := d.server.ReadFailures(); r.Reads > 0 {
		s.FailedReads = admin.FailedReads{Reads: r.Reads, Since: r.Since, Last: r.Last, File: r.File, Error: message(r.Err)}
		s.FailedReads.Unavailable = readSeries(r.Unavailable)
		s.FailedReads.Unreadable = readSeries(r.Unreadable)
	}
	if since, err := d.conn.Failing(); err != nil {
		s.Store.Cause = causeOf(err)
		s.Store.Since = since
		if !d.conn.HasResponded() {
			s.Store.Since = s.Started
		}
	}
	s.Problems = health.Problems(s, now)
}

// readSeries converts the file system's counts for the status.
func readSeries(r *fs.ReadFailures) admin.ReadSeries {
	if r == nil {
		return admin.ReadSeries{}
	}
	return admin.ReadSeries{Reads: r.Reads, Since: r.Since, Last: r.Last, File: r.File, Error: message(r.Err)}
}

// snapshot returns the values for a metrics scrape. They are derived from the status, so the two
// always agree.
func (d *daemon) snapshot() metrics.Snapshot {
	b := d.background.Status()
	out := b.Snapshot()
	s := d.statusOf(&b, false)
	out.Bytes = s.Bytes
	out.Version = s.Version
	out.Reachable = s.Store.Reachable
	out.ReadFailures = s.FailedReads.Reads
	out.Disk = metrics.Disk{Size: s.Disk.Size, Used: s.Disk.Used, Full: s.Disk.Full}
	if s.Backup != nil && s.Backup.State == "on" {
		out.Backup = &metrics.Backup{AgeSeconds: s.Backup.AgeSeconds, IntervalSeconds: s.Backup.IntervalSeconds}
	}
	for _, kind := range health.Kinds() {
		found := slices.ContainsFunc(s.Problems, func(p admin.Problem) bool { return p.Code == kind.Code })
		out.Problems = append(out.Problems, metrics.Problem{Code: kind.Code, Severity: string(kind.Severity), Found: found})
	}
	return out
}

// fullBelow is the free space in bytes below which the disk counts as full, even if the volume's
// reserve does not report a full disk.
const fullBelow = 1 << 20

// disk returns the usage of the backing disk.
func (d *daemon) disk() admin.Disk {
	space, err := reserve.SpaceOf(d.volume.StateDir())
	if err != nil {
		return admin.Disk{Full: true, FullWhy: err.Error()}
	}
	used := space.Size - space.Free
	disk := admin.Disk{
		Size: used + space.Available, Used: used, Available: space.Available,
		HighPercent: d.settings().Retention.DiskHighPercent, LowPercent: d.settings().Retention.DiskLowPercent,
	}
	switch {
	case d.volume.Full():
		disk.Full, disk.FullWhy = true, d.volume.WhyFull().Error()
	case space.Available < fullBelow:
		disk.Full, disk.FullWhy = true, unix.ENOSPC.Error()
	}
	return disk
}

// causeOf classifies a store error for admin.Store.Cause.
func causeOf(err error) string {
	for _, c := range []struct {
		err  error
		name string
	}{
		{dirstore.ErrNotMounted, "unmounted"}, {objstore.ErrAuth, "auth"}, {objstore.ErrConfig, "settings"}, {objstore.ErrThrottled, "throttled"},
	} {
		if errors.Is(err, c.err) {
			return c.name
		}
	}
	return "away"
}
