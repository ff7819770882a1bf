package settings

import (
	"cmp"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/config"
)

// Compression returns which segments of a topic are compressed.
func Compression(c *config.Config, topic string) bucket.Mode {
	switch cmp.Or(c.Retention.For(topic).Compression, c.Store.Compression) {
	case "auto":
		return bucket.CompressAuto
	case "zstd":
		return bucket.CompressAlways
	}
	return bucket.CompressOff
}
