package daemon

import (
	"sync"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/upload/evict"
)

// liveSettings has the settings of a mount, which a reload replaces. It is safe for concurrent use.
type liveSettings struct {
	initial   *config.Config                // those that this daemon started with
	changed   atomic.Pointer[config.Config] // nil before the first change
	reloading sync.Mutex                    // serializes reloads, and whatever else applies settings
}

// current returns the settings that are in effect.
func (s *liveSettings) current() *config.Config {
	if c := s.changed.Load(); c != nil {
		return c
	}
	return s.initial
}

// retention returns the local retention of a topic.
func (s *liveSettings) retention(topic string) evict.Rule {
	return settings.Retention(s.current(), topic)
}
