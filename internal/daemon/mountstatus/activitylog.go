package mountstatus

import (
	"log/slog"
	"time"

	"github.com/tierfs/tierfs/metrics"
)

// activityLogInterval is the longest time between two log lines during continuous activity.
const activityLogInterval = time.Minute

// activityLog logs a summary of the segments that were uploaded, evicted, deleted by the broker, or
// deleted from the store. It writes a line when the activity stops, or after activityLogInterval.
// Individual segments are logged at the debug level.
type activityLog struct {
	log      *slog.Logger
	reported metrics.Moved // totals at the last line
	seen     metrics.Moved // totals at the last call of observe
	logged   time.Time
}

// observe records the current totals, and writes a summary if one is due.
func (l *activityLog) observe(total metrics.Moved, now time.Time) {
	if total == l.seen || now.Sub(l.logged) >= activityLogInterval {
		l.write(total, now)
	}
	l.seen = total
}

// write logs the activity since the last line, if there was any.
func (l *activityLog) write(total metrics.Moved, now time.Time) {
	if total == l.reported {
		l.logged = now
		return
	}
	l.log.Info("tiering activity",
		"uploaded", total.Uploads-l.reported.Uploads, "uploaded_bytes", total.UploadedBytes-l.reported.UploadedBytes,
		"evicted", total.Evictions-l.reported.Evictions, "evicted_bytes", total.EvictedBytes-l.reported.EvictedBytes,
		"deleted_by_broker", total.BrokerDeleted-l.reported.BrokerDeleted, "deleted", total.Retired-l.reported.Retired)
	l.reported = total
	l.logged = now
}
