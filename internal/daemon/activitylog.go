package daemon

import (
	"log/slog"
	"time"

	"github.com/tierfs/tierfs/metrics"
)

// movedEvery is the longest time between two log lines about segments that are moved without a pause.
const movedEvery = time.Minute

// movedLog writes a line for segments that were uploaded, evicted, deleted by the broker, or deleted from the store: when nothing more moves, or after a
// minute. Each segment has a line of its own at the level debug.
type movedLog struct {
	log    *slog.Logger
	told   metrics.Moved // totals at the last line
	seen   metrics.Moved // totals at the last call of see
	logged time.Time
}

// see takes the totals of now.
func (l *movedLog) see(total metrics.Moved, now time.Time) {
	if total == l.seen || now.Sub(l.logged) >= movedEvery {
		l.write(total, now)
	}
	l.seen = total
}

// write writes what has moved since the last line, if anything has.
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
