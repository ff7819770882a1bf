package health

import (
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
)

// backlog returns a status whose oldest sealed segment has waited for a reason. limit may be empty.
func backlog(trend, limit, reason string, waited time.Duration) *status.Status {
	s := healthyStatus()
	s.UploadTrend, s.UploadLagBytes = trend, 100<<30
	s.WaitingSince["not uploaded yet"] = now.Add(-waited)
	s.WaitingSince[reason] = now.Add(-waited)
	if limit != "" {
		s.UploadThroughput = &status.Throughput{Ingest: 14 << 20, Upload: 15 << 20, Limit: limit} // one good minute
	}
	return s
}

// Whatever a backlog waits for, only its trend decides about the warning, and only a saturated disk
// leads to the advice to buy throughput.
func TestBacklogOverAllCauses(t *testing.T) {
	type cause struct{ limit, reason, words string }
	causes := []cause{
		{limit: "upload.bandwidth", words: "raise upload.bandwidth"},
		{limit: "upload.concurrency", words: "raise upload.concurrency"},
		{limit: "partition-window", words: "more partitions"},
		{limit: "store-throttling", words: "request limits"},
		{limit: "link", words: "faster network"},
		{limit: "memory", words: "more memory"},
		{limit: "disk-or-cpu", words: "CPU limit"},
		{limit: "disk", words: "throughput or IOPS"},
	}
	for _, w := range uploadWaits {
		words := w.cause
		if words == "" {
			words = ExplainReason(string(w.reason))
		}
		causes = append(causes, cause{reason: string(w.reason), words: words})
	}

	for _, c := range causes {
		for trend, warns := range map[string]bool{"": false, "shrinking": false, "steady": true, "growing": true} {
			got := Problems(backlog(trend, c.limit, c.reason, 5*time.Hour), now)
			if !warns {
				if len(got) > 0 {
					t.Errorf("%+v, %q: %+v", c, trend, got)
				}
				continue
			}
			if len(got) != 1 {
				t.Errorf("%+v, %q: %+v", c, trend, got)
				continue
			}
			text := got[0].Problem + got[0].Fix
			blamesDisk := got[0].Code == "disk-too-slow" || strings.Contains(text, "IOPS")
			if !strings.Contains(text, c.words) || blamesDisk != (c.limit == "disk") {
				t.Errorf("%+v, %q: %+v", c, trend, got)
			}
		}
	}
}

// A busy follower always has segments that wait for another replica, and more of them as the day's
// ingest rises.
func TestOrdinaryWaitIsNoBacklog(t *testing.T) {
	for _, trend := range []string{"growing", "steady"} {
		if got := Problems(backlog(trend, "", "not uploaded yet", 5*time.Minute), now); len(got) > 0 {
			t.Errorf("%s: %+v", trend, got)
		}
	}
}

// A late backup has the advice to buy throughput only if it waits for a saturated disk, and does not
// catch up.
func TestLateBackupAndTheDisk(t *testing.T) {
	for _, limit := range []string{"disk", "disk-or-cpu", "link", "upload.concurrency", "upload.bandwidth", "store-throttling"} {
		for upload, catchesUp := range map[int64]bool{10: false, 30: true} {
			s := healthyStatus()
			s.Backup = &status.Backup{
				State: "on", IntervalSeconds: 60, AgeSeconds: 3600, Throughput: &status.Throughput{Ingest: 20, Upload: upload, Limit: limit},
			}
			got := Problems(s, now)
			if len(got) != 1 || strings.Contains(got[0].Fix, "IOPS") != (limit == "disk" && !catchesUp) {
				t.Errorf("%s, %d: %+v", limit, upload, got)
			}
		}
	}
}
