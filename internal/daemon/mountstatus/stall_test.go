package mountstatus

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
)

// A status of a blocked daemon never claims a complete backup, and gains no problem only from its
// age.
func TestWithStall(t *testing.T) {
	for name, c := range map[string]struct {
		age, stalled time.Duration
		backupAge    float64
		problems     []string
	}{
		"current":           {0, 0, 0, nil},
		"stale":             {time.Minute, 0, 60, nil},
		"stale for long":    {3 * time.Minute, 0, 180, []string{"needs-attention"}},
		"stalled":           {0, 20 * time.Second, 20, []string{"disk-stalled"}},
		"stale and stalled": {3 * time.Minute, 2 * time.Minute, 180, []string{"disk-stalled"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			collected := time.Now().Add(-c.age)
			last := status.Status{
				Started: collected.Add(-time.Hour), Owner: true, Supervisor: status.Supervisor{Kind: "process"},
				Store:  status.Store{Since: collected.Add(-time.Second)}, // one request has just failed
				Backup: &status.Backup{State: "on", IntervalSeconds: 10, LastRound: collected},
			}
			var since time.Time
			if c.stalled > 0 {
				since = time.Now().Add(-c.stalled)
			}

			s := withStall(last, c.age, since)
			var problems []string
			for _, p := range s.Problems {
				problems = append(problems, p.Code)
			}
			if s.Backup.AgeSeconds != c.backupAge || s.StaleSeconds != c.age.Seconds() || !slices.Equal(problems, c.problems) {
				t.Errorf("%s: %v s old, the backup %v s, with %v", name, s.StaleSeconds, s.Backup.AgeSeconds, problems)
			}
			if last.Backup.AgeSeconds != 0 {
				t.Errorf("%s: the shared status has changed", name)
			}
		})
	}
}
