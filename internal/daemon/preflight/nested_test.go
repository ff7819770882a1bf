package preflight

import (
	"log/slog"
	"os"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/metrics/alert"
)

// The warning about a nested log directory ends when the broker uses the mount itself.
func TestNestedLogsWarningEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, log := t.TempDir(), alert.Watch(slog.New(slog.DiscardHandler))
		root, err := os.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		defer root.Close()
		wantAlerts := func(n int, files fstest.MapFS) {
			if err := os.CopyFS(dir, files); err != nil {
				t.Fatal(err)
			}
			time.Sleep(nestedLogsInterval)
			synctest.Wait()
			if got := alert.Active(log); len(got) != n {
				t.Errorf("want %d alerts, got %v", n, got)
			}
		}
		go (&BackingDir{FD: int(root.Fd())}).WatchNestedLogs(t.Context(), &config.Config{}, log)
		wantAlerts(1, fstest.MapFS{"kafka/meta.properties": {}, "kafka/t-0/partition.metadata": {}})
		wantAlerts(0, fstest.MapFS{"t-0/00000000000000000000.log": {}})
	})
}
