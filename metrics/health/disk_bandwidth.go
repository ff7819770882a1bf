package health

import (
	"fmt"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
)

// fullSoon is the time until a full disk below which a growing backlog is reported at once, instead
// of after an hour.
const fullSoon = 12 * time.Hour

const uploadsFirst = "uploads no longer yield the disk to the broker, which may slow producers"

func uploadsGoFirst(s *status.Status) bool { return s.Disk.UploadsFirst && s.UploadsRunning > 0 }

func waitsForDisk(t *status.Throughput) bool {
	return t != nil && status.Limit(t.Limit) == status.LimitDisk
}

// diskTooSlow finds a backlog that waits for a saturated disk, and does not go away.
func diskTooSlow(m mount) finding {
	t := m.UploadThroughput
	if !waitsForDisk(t) || m.Paused || m.Disowned || m.unreachable() {
		return finding{}
	}

	var outlook string
	switch untilFull := timeFor(m.Disk.Available+m.freeable(), t.Ingest-t.Upload); {
	case t.FallingBehind && untilFull < fullSoon:
		outlook = "at these rates the disk is full in " + roughly(untilFull)
	case m.backlogGrows():
		outlook = "the backlog has been growing for an hour"
	case m.backlogStays():
		outlook = "the backlog has not shrunk for an hour"
	case t.GrownInADay:
		outlook = "the backlog is larger than a day ago"
	default:
		return finding{}
	}
	return finding{
		problem: fmt.Sprintf("the disk of %s is too slow for the uploads: it is saturated while on average the broker writes %s/s and tierfs uploads %s/s; %s",
			m.Source, size(t.Ingest), size(t.Upload), outlook),
		fix: m.fasterDisk(),
	}
}

// fasterDisk is the fix for a backlog that waits for a saturated disk.
func (m mount) fasterDisk() string {
	return "raise the volume's throughput or IOPS until it also carries tierfs' reads (see docs/reference/sizing.md#disk-bandwidth), " +
		"or move partitions to other disks; " + m.unlessIdle()
}

// unlessIdle is the fix for a disk that the pacer misjudges.
func (m mount) unlessIdle() string {
	return `if the disk is in fact idle, set mount.disk_pacing = "off" and run ` + m.command("reload")
}

// DiskWait describes a backlog that waits for the disk. It returns "" if there is none.
func DiskWait(s *status.Status) string {
	if uploadsGoFirst(s) {
		return "the disk is nearly full, so " + uploadsFirst
	}
	t := s.UploadThroughput
	if !waitsForDisk(t) || s.UploadLagBytes == 0 || s.Paused {
		return ""
	}

	text := fmt.Sprintf("waits for the disk: on average the broker writes %s/s and tierfs uploads %s/s; ", size(t.Ingest), size(t.Upload))
	if t.Upload > t.Ingest {
		return text + roughly(timeFor(s.UploadLagBytes, t.Upload-t.Ingest)) + " left"
	}
	return text + roughly(timeFor(s.UploadLagBytes, t.Upload)) + " left for the waiting segments, but more follow until the broker writes less"
}

// timeFor returns how long some bytes take at a rate, but at most a year.
func timeFor(bytes, perSecond int64) time.Duration {
	const year = 365 * 24 * 60 * 60
	return time.Duration(min(bytes/max(perSecond, 1), year)) * time.Second
}

func roughly(d time.Duration) string {
	if d < 2*time.Hour {
		return "about " + count(max(int64(d.Round(time.Minute).Minutes()), 1), "minute", "minutes")
	}
	return "about " + count(int64(d.Round(time.Hour).Hours()), "hour", "hours")
}
