package daemon

import (
	"time"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/base/text"
	"github.com/tierfs/tierfs/internal/format/clusterstate"
)

// longestHistory returns the longest period for which the removed records of any topic are kept.
func longestHistory(c *config.Config) time.Duration {
	longest := c.Backup.History
	for _, rule := range c.Retention.Topic {
		if rule.TieredStorage {
			longest = max(longest, rule.History)
		}
	}
	return longest.Std()
}

// addHistory adds the size and the cost of the history, and the losses that it can undo.
func (r *statusReporter) addHistory(s *admin.Status) {
	if s.Backup == nil || s.Backup.State != "on" {
		return
	}
	c := r.settings.current()
	usage := r.volume.Parts().Deleted.HistoryUsage()
	s.Backup.HistorySeconds = c.Backup.History.Std().Seconds()
	s.Backup.HistoryBytes = usage.Bytes + r.backup.Status().HistoryBytes
	s.Backup.HistorySavedBytes = savedBytes(usage.SharedBytes, r.background.HousekeepingResult(), r.metrics.Upload.Moved())
	if r.kafka != nil {
		watcher := r.kafka.Status()
		s.Backup.HistoryBytes += watcher.PointBytes
		s.LostRecords = lostRecords(watcher.Accidents, watcher.Cluster, s.Store.Location, c, time.Now())
		s.MoreLostRecords = watcher.MoreAccidents
	}
	if s.Cost != nil {
		s.Cost.HistoryMonth = float64(s.Backup.HistoryBytes-s.Backup.HistorySavedBytes) / float64(config.GiB) * float64(c.Prices.StorageGiBMonth)
		s.Cost.StorageMonth += s.Cost.HistoryMonth
	}
}

// lostRecords converts the accidents that are recent or can still be undone.
func lostRecords(accidents []clusterstate.Change, cluster, store string, c *config.Config, now time.Time) (list []admin.LostRecords) {
	command := "tierfs attach --from " + text.ShellQuote(store) + " --bootstrap-server " + text.ShellQuote(c.Kafka.BootstrapServers)
	if c.Kafka.CommandConfig != "" {
		command += " --command-config " + text.ShellQuote(c.Kafka.CommandConfig)
	}
	for _, a := range accidents {
		if !a.IsReported(now) {
			continue
		}
		lost := admin.LostRecords{Topic: a.Topic, Description: a.String(), Since: a.Seen}
		if now.Before(a.Until) {
			lost.RecoverableUntil = a.Until
			lost.Command = command + " " + a.UndoFlags(cluster, time.Time{}, now) + " " + text.ShellQuote(c.Mount.Mountpoint)
		}
		list = append(list, lost)
	}
	return list
}

// recoverableUntil returns the first time at which one of the losses can no longer be undone, or zero.
func recoverableUntil(list []admin.LostRecords) (first time.Time) {
	for _, l := range list {
		if first.IsZero() || !l.RecoverableUntil.IsZero() && l.RecoverableUntil.Before(first) {
			first = l.RecoverableUntil
		}
	}
	return first
}
