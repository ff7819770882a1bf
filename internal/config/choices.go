package config

import (
	"strings"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/objstore/location"
)

// ChoicesOf lists the allowed values of an enumerated setting, or nil for other settings.
func ChoicesOf(path string) []string {
	if strings.HasSuffix(path, ".compression") { // of the store, or in a topic rule
		return []string{"off", "auto", "zstd"}
	}
	switch path {
	case "mount.layout":
		names := []string{"auto"}
		for _, b := range layout.Brokers() {
			names = append(names, string(b.Kind()))
		}
		return names
	case "mount.writes":
		return []string{"auto", "through", "writeback"}
	case "mount.disk_pacing":
		return []string{"auto", "off"}
	case "store.backend":
		return location.Kinds()
	case "store.verify_uploads":
		return []string{"auto", "always"}
	case "log.level":
		return []string{"debug", "info", "warn", "error"}
	}
	return location.Words(path)
}
