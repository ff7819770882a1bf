package health

import (
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
)

func TestBacklogThatWaitsForTheDisk(t *testing.T) {
	peak := status.Throughput{Ingest: 75 << 20, Upload: 50 << 20, FallingBehind: true}
	for name, c := range map[string]struct {
		rates         status.Throughput
		freeGiB       int64
		wait, problem string
	}{
		"it shrinks":   {status.Throughput{Ingest: 50 << 20, Upload: 75 << 20}, 1, "about 68 minutes left", ""},
		"a short peak": {peak, 2000, "about 34 minutes left for the waiting segments", ""},
		// Evictions can free another 400 GiB.
		"the disk fills": {peak, 500, "uploads 50 MiB/s", "writes 75 MiB/s and tierfs uploads 50 MiB/s; at these rates the disk is full in about 10 hours"},
		"day after day":  {status.Throughput{Ingest: 60 << 20, Upload: 65 << 20, GrownInADay: true}, 2000, "left", "larger than a day ago"},
	} {
		c.rates.Limit = "disk"
		s := healthyStatus()
		s.UploadThroughput, s.UploadLagBytes = &c.rates, 100<<30
		s.WaitingSince = map[string]time.Time{"not uploaded yet": now.Add(-48 * time.Hour)}
		s.Disk.Available = c.freeGiB << 30

		if wait := DiskWait(s); !strings.Contains(wait, c.wait) {
			t.Errorf("%s: %q", name, wait)
		}
		got := Problems(s, now)
		if c.problem == "" && len(got) == 0 {
			continue
		}
		if c.problem == "" || len(got) != 1 || got[0].Code != "disk-too-slow" || !strings.Contains(got[0].Problem, c.problem) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
