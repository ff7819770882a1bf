package daemon

import (
	"errors"
	"log/slog"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs"
	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/lifecyclewatch"
	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

// healthReporter collects the part of the status from which the problems are derived.
type healthReporter struct {
	settings *liveSettings
	conn     *storeconn.Conn
	volume   *volume.Volume
	server   *fs.Server
	log      *slog.Logger // has the alerts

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
func (h *healthReporter) addTo(s *status.Status) {
	now := time.Now()
	s.Started = h.sampler.started
	s.SetAside = h.setAside()
	h.strays.markDeleted(s.Strays)
	s.BrokerLimits = h.limits.latest.Load()
	if since := h.pause.since.Load(); s.Paused && since != nil {
		s.PausedSince = *since
	}
	s.Alerts = h.alerts()
	s.Disk = diskStatus(h.volume, h.settings.current())
	s.Disk.Growth = h.sampler.samples.DiskGrowth()
	s.RecoveryTest = h.recovery.status()
	s.Risks = h.risks.List()
	s.Lifecycle = h.lifecycle.Status()
	s.Host = h.hostStatus()
	if s.Layout == string(layout.Iggy) {
		s.UntestedFormat = iggy.UntestedFormat(h.volume.Disk.Root)
	}
	s.BusyHandlers = h.volume.Cold.HandlerShortage()
	s.FailedReads = h.server.ReadFailures()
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
		detail := human.Redact(strings.Join(strings.Fields(a.Detail), " "))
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
