package daemon

import (
	"log/slog"
	"time"

	"github.com/tierfs/tierfs/metrics"
)

// activityLogInterval is the longest time between two log lines during continuous activity.
const movedEvery = time.Minute

// activityLog logs a summary of the segments that were uploaded, evicted, deleted by the broker, or
// deleted from the store. It writes a line when the activity stops, or after activityLogInterval.
// Individual segments are logged at the debug level.
type movedLog struct {
	log    *slog.Logger
	told   metrics.Moved // totals at the last line
	seen   metrics.Moved // totals at the last call of observe
	logged time.Time
}

// observe records the current totals, and writes a summary if one is due.
func (l *movedLog) see(total metrics.Moved, now time.Time) {
	if total == l.seen || now.Sub(l.logged) >= movedEvery {
		l.write(total, now)
	}
	l.seen = total
}

// write logs the activity since the last line, if there was any.
func (l *movedLog) write(total metrics.Moved, now time.Time) {
	if total == l.told {
		l.logged = now
		return
	}
	l.log.Info("tiering activity",
		"uploaded", total.Uploads-l.told.Uploads, "uploaded_bytes", total.UploadedBytes-l.told.UploadedBytes,
		"evicted", total.Evictions-l.told.Evictions, "evicted_bytes", total.EvictedBytes-l.told.EvictedBytes,
		"deleted_by_broker", total.BrokerDeleted-l.told.BrokerDeleted, "deleted", total.Retired-l.told.Retired)
	l.told, l.logged = total, now
}
