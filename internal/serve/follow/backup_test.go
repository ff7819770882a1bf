package follow

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// The warning about a topic without a backup names backup.enabled only if a volume has no backup.
func TestCauseOfAMissingBackup(t *testing.T) {
	for _, enabled := range []bool{false, true} {
		b := catalogtest.New(t)
		r := b.Replica("a", 1, 0)
		if enabled {
			r.Backup()
		}
		r.Log("scratch-0").Upload(0, 5)
		r.PutManifests()

		var log strings.Builder
		store := catalog.Options{Store: bucket.Plain(b), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix}
		_, err := Open(t.Context(), Options{
			Catalog: store, Topics: []string{"scratch"}, Interval: time.Second, Log: slog.New(slog.NewTextHandler(&log, nil)),
		})
		if err != nil || strings.Contains(log.String(), "backup.enabled") == enabled || strings.Contains(log.String(), "tiering is off") != enabled {
			t.Errorf("with backup.enabled = %t: %v, %s", enabled, err, &log)
		}
	}
}
