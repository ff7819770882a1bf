package health

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/metrics/status"
)

func TestThroughputInProblems(t *testing.T) {
	for limit, words := range map[string]string{
		"upload.bandwidth": "upload.bandwidth", "upload.concurrency": "upload.concurrency", "partition-window": "the number of segments",
		"store-throttling": "the store, which throttles", "link": "the link", "memory": "the memory", "disk-or-cpu": "this machine's disk",
	} {
		rates := &status.Throughput{Ingest: 500 << 20, Upload: 300 << 20, Limit: limit}
		s := healthyStatus()
		s.UploadThroughput, s.UploadLagBytes = rates, 1<<30
		s.Backup = &status.Backup{State: "on", IntervalSeconds: 60, AgeSeconds: 200, Oldest: "orders-0", Throughput: rates}
		if got := Problems(s, now); len(got) > 0 {
			t.Errorf("a backlog that does not grow causes %+v", got)
		}
		rates.FallingBehind = true
		got := Problems(s, now)
		if len(got) != 2 {
			t.Fatalf("got %+v", got)
		}
		for _, p := range got {
			if !strings.Contains(p.Problem, "cannot keep up") || !strings.Contains(p.Problem, "500 MiB/s and tierfs uploads 300 MiB/s, limited by "+words) {
				t.Errorf("got %+v", p)
			}
		}
	}
}
