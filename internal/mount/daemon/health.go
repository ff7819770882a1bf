package daemon

import (
	"errors"
	"log/slog"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/fs"
	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/broker/iggylog"
	"github.com/tierfs/tierfs/internal/mount/health"
	"github.com/tierfs/tierfs/internal/mount/lifecyclewatch"
	"github.com/tierfs/tierfs/internal/mount/preflight"
	"github.com/tierfs/tierfs/internal/mount/storeconn"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/internal/volume/segments"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/dirstore"
	"github.com/tierfs/tierfs/objstore/location"
	"github.com/tierfs/tierfs/upload"
)

// healthReporter collects the part of the status from which the problems are derived.
type healthReporter struct {
	settings   *liveSettings
	conn       *storeconn.Conn
	volume     *segments.Volume
	background *upload.Background
	server     *fs.Server
	log        *slog.Logger // has the alerts

	sampler   *sampler
	pause     *pauseSwitch
	recovery  *recoveryTester
	risks     *riskTracker
	lifecycle *lifecyclewatch.Monitor
	limits    *brokerLimits
	strays    *strayLister
	setAside  func() []string // lists the directories of repaired offset gaps

	memory         *memoryLimit
	maxDirty       int64 // see daemon.maxDirty
	sysWasReadOnly bool  // at startup
}

// addTo adds the health of the mount to a status, and then derives the list of problems from
// the complete status.
func (h *healthReporter) addTo(s *status.Status, b *upload.Status) {
	now := time.Now()
	s.Started = h.sampler.started
	s.SetAside = h.setAside()
	s.Damaged = damagedList(b.Damaged)
	s.Fenced = b.Fenced
	s.Overflowing = b.Overflowing
	s.SilentVolumes = silentList(b.Silent)
	s.Strays = h.strays.list(b.Strays)
	s.BrokerLimits = h.limits.latest.Load()
	s.Disowned = errors.Is(b.Owner, ownership.ErrNotOwner)
	if since := h.pause.since.Load(); b.Paused && since != nil {
		s.PausedSince = *since
	}
	s.WaitingSince = make(map[string]time.Time)
	for why, since := range b.WaitingSince {
		s.WaitingSince[string(why)] = since
	}
	s.Alerts = h.alerts()
	s.Disk = diskStatus(h.volume, h.settings.current())
	s.Disk.Growth = h.sampler.samples.DiskGrowth()
	s.RecoveryTest = h.recovery.status()
	s.Risks = h.risks.List()
	s.Lifecycle = h.lifecycle.Status()
	s.Host = h.hostStatus()
	s.StartupError = message(h.background.BrokerReadsError())
	if s.Layout == string(layout.Iggy) {
		s.UntestedFormat = iggylog.UntestedFormat(h.volume.Disk.Root)
	}
	s.BusyHandlers = h.volume.Cold.HandlerShortage()
	if r := h.server.ReadFailures(); r.Reads > 0 {
		s.FailedReads = status.FailedReads{Reads: r.Reads, Since: r.Since, Last: r.Last, File: r.File, Error: message(r.Err)}
		s.FailedReads.Unavailable = readSeries(r.Unavailable)
		s.FailedReads.Unreadable = readSeries(r.Unreadable)
	}
	if since, err := h.conn.Failing(); err != nil {
		s.Store.Cause = causeOf(err)
		s.Store.Since = since
		if !h.conn.HasResponded() {
			s.Store.Since = s.Started
		}
	}
	s.Problems = health.Problems(s, now)
}

// alerts returns the log lines that need an operator, each in one line and without credentials.
func (h *healthReporter) alerts() (list []status.Alert) {
	for _, a := range alert.Active(h.log) {
		detail := location.Redact(strings.Join(strings.Fields(a.Detail), " "))
		list = append(list, status.Alert{Condition: a.Condition, Message: a.Message, Detail: detail, Since: a.Since})
	}
	return list
}

// hostStatus returns the limits that the host imposes on this daemon.
func (h *healthReporter) hostStatus() status.Host {
	limit := h.memory.watcher.Limit()
	var fixedDirty int64
	if h.server.Writeback() && limit.Bytes > 0 && !fs.HasDirtyLimit() {
		fixedDirty = h.maxDirty
	}
	clocks := h.volume.Clock.Status()
	return status.Host{
		ClockSkewSeconds: clocks.Skew.Seconds(), ClockStepSeconds: clocks.Step.Seconds(),
		SysReadOnly: h.sysWasReadOnly || preflight.SysReadOnly(),
		MemoryLimit: limit.Bytes, MemoryLimitFile: limit.File,
		MemoryNeeds: memoryNeeds(h.memory.atStart, limit.Bytes, fixedDirty),
	}
}

// readSeries converts the file system's counts for the status.
func readSeries(r *fs.ReadFailures) status.ReadSeries {
	if r == nil {
		return status.ReadSeries{}
	}
	return status.ReadSeries{Reads: r.Reads, Since: r.Since, Last: r.Last, File: r.File, Error: message(r.Err)}
}

// fullBelow is the free space in bytes below which the disk counts as full, even if the volume's
// reserve does not report a full disk.
const fullBelow = 1 << 20

// diskStatus returns the usage and the condition of the backing disk.
func diskStatus(volume *segments.Volume, c *config.Config) status.Disk {
	space, err := sys.SpaceOf(volume.Disk.State)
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
