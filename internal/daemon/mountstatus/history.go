package mountstatus

import (
	"time"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/backup/clusterwatch"
)

// historyFacts is what the components know about the history.
type historyFacts struct {
	segmentBytes, pieceBytes int64
	savedBytes               int64 // the part of segmentBytes that other volumes pay for
	watcher                  clusterwatch.Status
}

// addHistory adds the size and the cost of the history, and the losses that it can undo.
func (r *Reporter) addHistory(s *status.Status) {
	if s.Backup == nil || s.Backup.State != "on" {
		return
	}
	usage := r.src.Volume.Deleted.HistoryUsage()
	f := historyFacts{segmentBytes: usage.Bytes, pieceBytes: r.src.Backup.Status().HistoryBytes}
	f.savedBytes = r.saved(usage.SharedBytes)
	if r.src.Kafka != nil {
		f.watcher = r.src.Kafka.Status()
	}
	f.addTo(s, r.src.Settings(), r.src.Volume.Clock.Now())
}

func (f historyFacts) addTo(s *status.Status, c *config.Config, now time.Time) {
	s.Backup.HistoryBytes = f.segmentBytes + f.pieceBytes
	if s.Cost != nil {
		s.Cost.HistoryMonth = float64(s.Backup.HistoryBytes-f.savedBytes) / float64(config.GiB) * float64(c.Prices.StorageGiBMonth)
	}
	for _, a := range f.watcher.Accidents {
		if !a.IsReported(now) {
			continue
		}
		lost := status.LostRecords{Topic: a.Topic, Description: a.String(), Since: a.Seen}
		if now.Before(a.Until) {
			lost.Command = a.UndoCommand(health.Advice(s), f.watcher.Cluster)
			if a.Missing {
				lost.Command += " --accept-loss"
			} else {
				lost.RecoverableUntil = a.Until
			}
		}
		s.LostRecords = append(s.LostRecords, lost)
		s.MoreLostRecords = f.watcher.MoreAccidents
	}
}
