package main

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
)

// wantSample checks that a page shows an output.
func wantSample(t *testing.T, page, output string) {
	t.Helper()
	output = strings.TrimSpace(output) + "\n"
	if !slices.Contains(manualBlocks(t, "text")["../../docs/"+page], output) {
		t.Errorf("%s lacks this sample:\n%s", page, output)
	}
}

func sampleTime() time.Time { return time.Date(2026, 3, 1, 8, 0, 0, 0, time.UTC) }

func TestSampleOfAStatus(t *testing.T) {
	now := sampleTime().Add(40 * time.Second)
	s := &status.Status{Source: "/var/lib/kafka", Disk: status.Disk{StalledSince: sampleTime()}}
	s.Problems = health.Problems(s, now)[:1] // the others are those of an empty status

	var out strings.Builder
	report.Problems(&out, s, now)
	wantSample(t, "operate.md", out.String())
}

func TestSampleOfAnAttach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(sampleTime().Add(40*time.Minute + 10*time.Second)))
		result := &attach.Report{
			Topics: []attach.TopicResult{
				{Name: "orders", Partitions: []attach.PartitionResult{{}, {Partition: 1}, {Partition: 2, End: 48120, Missing: 57}}},
				{Name: "payments", Partitions: []attach.PartitionResult{{Aborted: []int64{9031}}}},
			},
			Groups: []attach.GroupResult{{Name: "billing", Committed: 3}}, ACLs: 6,
			StateCaptured: sampleTime().Add(4 * time.Second), RecoveryPoint: attachplan.RecoveryPoint{Captured: sampleTime().Add(-time.Minute)},
		}

		var out strings.Builder
		r := &attachRequest{p: &program{stdout: &out}}
		must(t, r.showAttached(result))
		wantSample(t, "recover.md", out.String())
	})
}
