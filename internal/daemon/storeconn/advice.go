package storeconn

import (
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
)

// Advice returns the values that the settings have for suggested commands.
func Advice(c *config.Config, storeFlags string) human.Advice {
	return human.Advice{
		Store: URL(c), StoreFlags: storeFlags, Dir: c.Mount.Source,
		BootstrapServers: c.Kafka.BootstrapServers, CommandConfig: c.Kafka.CommandConfig,
	}
}
