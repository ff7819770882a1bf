package health

import (
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
)

func TestRoundsFailAfterOneHasSucceeded(t *testing.T) {
	for failingFor, want := range map[time.Duration]int{time.Minute: 0, 6 * time.Minute: 1} {
		s := healthyStatus()
		s.Backup = &status.Backup{
			State: "on", IntervalSeconds: 60, LastRound: now.Add(-failingFor), FailingSince: now.Add(-failingFor), Error: "access denied",
		}
		found := Problems(s, now)
		if len(found) != want || (want == 1 && (found[0].Code != "backup-fails" || found[0].Detail != "access denied")) {
			t.Errorf("after %v: got %+v", failingFor, found)
		}
	}
}

func TestUnreadableListIsALateBackup(t *testing.T) {
	p := problemOf(t, "backup-behind", lateBackup, func(s *status.Status) { s.Backup.Oldest = "" })
	if !strings.Contains(p.Problem, "list of committed offsets has been unreadable or outdated for 10m0s") {
		t.Errorf("got %+v", p)
	}
}

func TestSeverityOfALateBackup(t *testing.T) {
	rates := func(ingest, upload int64) *status.Throughput {
		return &status.Throughput{Ingest: ingest, Upload: upload, Limit: "link", FallingBehind: ingest > upload}
	}
	for name, c := range map[string]struct {
		age    time.Duration
		change func(*status.Status)
		want   status.Severity
	}{
		"stuck":                       {time.Hour, func(*status.Status) {}, status.SeverityError},
		"refused":                     {301 * time.Second, func(s *status.Status) { s.Backup.Error = "access denied" }, status.SeverityError},
		"paused":                      {301 * time.Second, func(s *status.Status) { s.Paused = true }, status.SeverityError},
		"too slow":                    {301 * time.Second, func(s *status.Status) { s.Backup.Throughput = rates(2, 1) }, status.SeverityError},
		"too slow, but not late yet":  {3 * time.Minute, func(s *status.Status) { s.Backup.Throughput = rates(2, 1) }, status.SeverityWarning},
		"a backlog that shrinks":      {time.Hour, func(s *status.Status) { s.Backup.Throughput = rates(1, 2) }, status.SeverityWarning},
		"old segments that shrink":    {time.Hour, func(s *status.Status) { s.UploadThroughput = rates(1, 2) }, status.SeverityWarning},
		"the rates are not known yet": {time.Hour, func(s *status.Status) { s.Started = now.Add(-time.Minute) }, status.SeverityWarning},
	} {
		p := problemOf(t, "backup-behind", lateBackup, func(s *status.Status) { s.Backup.AgeSeconds = c.age.Seconds() }, c.change)
		if p.Severity != c.want {
			t.Errorf("%s: got %+v", name, p)
		}
	}
}
