package daemon

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/config"
)

func TestLongestHistory(t *testing.T) {
	c := config.Default()
	c.Retention.Topic = []config.Topic{{TieredStorage: true, History: 2 * c.Backup.History}, {History: 3 * c.Backup.History}}
	if got := longestHistory(c); got != 48*time.Hour {
		t.Errorf("got %s", got)
	}
}
