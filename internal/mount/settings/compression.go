package settings

import (
	"cmp"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/store/remote"
)

// Compression returns which segments of a topic are compressed.
func Compression(c *config.Config, topic string) remote.Mode {
	switch cmp.Or(c.Retention.For(topic).Compression, c.Store.Compression) {
	case "auto":
		return remote.CompressAuto
	case "zstd":
		return remote.CompressAlways
	}
	return remote.CompressOff
}
