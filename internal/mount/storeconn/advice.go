package storeconn

import (
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/base/text"
)

// Advice returns the values that the settings have for suggested commands.
func Advice(c *config.Config, storeFlags string) text.Advice {
	return text.Advice{
		Store: URL(c), StoreFlags: storeFlags, Dir: c.Mount.Source,
		BootstrapServers: c.Kafka.BootstrapServers, CommandConfig: c.Kafka.CommandConfig,
	}
}
