package settings

import (
	"cmp"
	"log/slog"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/upload/evict"
)

// Load loads and validates the settings. Every error is an [human.UsageError].
func Load(in config.Input) (*config.Config, error) {
	c, err := config.Load(in)
	if err != nil {
		return nil, human.Usage(err)
	}
	if err := c.Validate(); err != nil {
		return nil, human.Usage(err)
	}
	return c, nil
}

// Layout returns the configured layout, or "" if the layout is detected automatically.
func Layout(c *config.Config) layout.Kind {
	if c.Mount.Layout == "auto" {
		return ""
	}
	return layout.Kind(c.Mount.Layout)
}

// Sharing returns the group with which the volume shares its objects.
func Sharing(c *config.Config) membership.Sharing {
	if c.Store.Share == "off" {
		return membership.Sharing{}
	}
	return membership.Sharing{
		Group: c.Store.Share, Prefix: SharePrefix(c), Asked: c.Origin("store.share").Source != config.FromDefault,
	}
}

// SharePrefix returns the key prefix of shared objects.
func SharePrefix(c *config.Config) string { return cmp.Or(c.Store.SharePrefix, c.Store.Prefix) }

// Cache returns the limits of the chunk cache.
func Cache(c *config.Config) chunkcache.Options {
	return chunkcache.Options{
		ChunkSize:           int64(c.Cache.ChunkSize),
		Size:                int64(c.Cache.Size),
		SizePercent:         c.Cache.SizePercent,
		MaxObjects:          c.Cache.MaxObjects,
		LowWatermarkPercent: c.Cache.LowWatermarkPercent,
		TrimMinInterval:     max(c.Cache.TrimMinInterval.Std(), 1), // 0 would select the cache's default
		Concurrency:         c.Fetch.Concurrency,
		Bandwidth:           int64(c.Fetch.Bandwidth),
		ReadaheadMax:        c.Cache.ReadaheadMax,
		Memory:              int64(c.Cache.Memory),
		KeepScans:           c.Cache.KeepScans,
	}
}

// Retention returns the local retention of a topic.
func Retention(c *config.Config, topic string) evict.Rule {
	t := c.Retention.For(topic)
	return evict.Rule{
		Tiered: t.TieredStorage, Age: t.LocalRetentionAge.Std(),
		Size: int64(t.LocalRetentionSize), PerPartition: c.SizeIsPerPartition(topic),
	}
}

// RetentionText describes the local retention of a topic in a few words.
func RetentionText(t config.Topic) string {
	switch age, size := t.LocalRetentionAge, t.LocalRetentionSize; {
	case !t.TieredStorage:
		return "all stays local"
	case age == config.Unlimited && size == config.UnlimitedBytes:
		return "until the disk is full"
	case size == config.UnlimitedBytes:
		return age.String()
	case age == config.Unlimited:
		return size.String()
	default:
		return age.String() + " or " + size.String()
	}
}

// LogSuspect logs the settings that are valid but look like mistakes, and returns a line
// for each.
func LogSuspect(log *slog.Logger, c *config.Config) (lines []string) {
	for _, suspect := range c.Warnings() {
		log.Warn("a setting looks like a mistake", "setting", suspect)
		lines = append(lines, suspect.Error())
	}
	return lines
}

// Reloaded sorts changed settings by when they take effect.
func Reloaded(changes []config.Change) (r admin.Reloaded) {
	lists := map[config.Effect]*[]admin.ChangedSetting{config.AtOnce: &r.Applied, config.AtUpgrade: &r.AtUpgrade, config.AtMount: &r.AtMount}
	for _, c := range changes {
		list := lists[c.Effect]
		*list = append(*list, admin.ChangedSetting{Key: c.Path, Value: c.To, Before: c.From})
	}
	return r
}
