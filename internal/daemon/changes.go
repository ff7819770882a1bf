package daemon

import (
	"log/slog"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/config"
)

// logSuspectSettings logs the settings that are valid but look like mistakes, and returns a line
// for each.
func logSuspectSettings(log *slog.Logger, c *config.Config) (lines []string) {
	for _, suspect := range c.Warnings() {
		log.Warn("a setting looks like a mistake", "setting", suspect)
		lines = append(lines, suspect.Error())
	}
	return lines
}

func reloaded(changes []config.Change) (r admin.Reloaded) {
	lists := map[config.Effect]*[]admin.ChangedSetting{config.AtOnce: &r.Applied, config.AtUpgrade: &r.AtUpgrade, config.AtMount: &r.AtMount}
	for _, c := range changes {
		list := lists[c.Effect]
		*list = append(*list, admin.ChangedSetting{Key: c.Path, Value: c.To, Before: c.From})
	}
	return r
}
