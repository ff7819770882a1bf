package mountstatus

import (
	"errors"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

// addHealth adds the health of the mount to a status, and then derives the list of problems from
// the complete status.
func (r *Reporter) addHealth(s *status.Status) {
	now := time.Now()
	s.Started = r.src.Started
	s.SetAside = r.src.SetAside()
	r.strays.markDeleted(s.Strays)
	s.BrokerLimits = r.limits.latest.Load()
	if since := r.src.PausedSince(); s.Paused && since != nil {
		s.PausedSince = *since
	}
	s.Alerts = r.alerts()
	s.Disk = diskStatus(r.src.Volume, r.src.Settings())
	s.Disk.Growth = r.samples.DiskGrowth()
	s.RecoveryTest = r.src.RecoveryTest()
	s.Risks = r.src.Risks()
	s.Lifecycle = r.src.Lifecycle.Status()
	s.Host = r.src.Host()
	if s.Layout == string(layout.Iggy) {
		s.UntestedFormat = iggy.UntestedFormat(r.src.Volume.Disk.Root)
	}
	s.BusyHandlers = r.src.Volume.Cold.HandlerShortage()
	s.LateSends = r.src.Volume.Cold.LateSends()
	if err := r.src.Volume.Cold.Uninspected(); err != nil {
		s.Uninspected = err.Error()
	}
	s.FailedReads = r.src.FailedReads()
	if since, err := r.src.Conn.Failing(); err != nil {
		s.Store.Cause = causeOf(err)
		s.Store.Since = since
		if !r.src.Conn.HasResponded() {
			s.Store.Since = s.Started
		}
	}
	s.Problems = health.Problems(s, now)
}

// alerts returns the log lines that need an operator, each in one line and without credentials.
func (r *Reporter) alerts() (list []status.Alert) {
	for _, a := range alert.Active(r.src.Log) {
		detail := human.Redact(strings.Join(strings.Fields(a.Detail), " "))
		list = append(list, status.Alert{Condition: a.Condition, Message: a.Message, Detail: detail, Since: a.Since})
	}
	return list
}

// fullBelow is the free space in bytes below which the disk counts as full, even if the volume's
// reserve does not report a full disk.
const fullBelow = 1 << 20

// diskStatus returns the usage and the condition of the backing disk.
func diskStatus(volume *volume.Volume, c *config.Config) status.Disk {
	space, err := linux.SpaceOf(volume.Disk.State)
	if err != nil {
		return status.Disk{Failure: err.Error()}
	}
	used := space.Size - space.Free
	disk := status.Disk{
		Size: used + space.Available, Used: used, Available: space.Available,
		Inodes: space.Inodes, FreeInodes: space.FreeInodes,
		HighPercent: c.Retention.DiskHighPercent, LowPercent: c.Retention.DiskLowPercent,
		UploadsFirst: volume.Pacer.Urgent(),
	}
	switch failure := volume.Disk.Failure(); {
	case failure != nil:
		disk.Failure = failure.Error()
	case volume.Disk.Reserve.Full():
		disk.Full, disk.FullWhy = true, volume.Disk.Reserve.WhyFull().Error()
	case space.Available < fullBelow || disk.OutOfInodes():
		disk.Full, disk.FullWhy = true, unix.ENOSPC.Error()
	}
	return disk
}

// causeOf classifies a store error for status.Store.Cause.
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
