package health

import (
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/status"
)

// problemOf returns the problem with a code, after some changes of a healthy mount.
func problemOf(t *testing.T, code string, changes ...func(*status.Status)) status.Problem {
	t.Helper()
	s := healthyStatus()
	for _, change := range changes {
		change(s)
	}
	found := Problems(s, now)
	i := slices.IndexFunc(found, func(p status.Problem) bool { return p.Code == code })
	if i < 0 {
		t.Fatalf("%s is not among %+v", code, found)
	}
	return found[i]
}

func lateBackup(s *status.Status) {
	s.Backup = &status.Backup{State: "on", IntervalSeconds: 60, AgeSeconds: 600, Oldest: "orders-0"}
}

func fillDisk(why string) func(*status.Status) {
	return func(s *status.Status) {
		s.Disk.Used, s.Disk.Available = 950<<30, 50<<30
		s.NotEvictableBytes[why] = 400 << 30
	}
}

func TestConsequenceGivesNoAdvice(t *testing.T) {
	unsaved := func(s *status.Status) {
		problemCases["kafka-connection"].change(s)
		s.Kafka.Cause = "store"
	}
	for _, c := range []struct {
		code   string
		change func(*status.Status) // nil for that of problemCases
		causes string
	}{
		{"backup-behind", lateBackup, "disk-failed disk-stalled store-away not-owner encryption-key paused"},
		{"backup-behind", nil, "store-away"},
		{"uploads-behind", nil, "encryption-key"},
		{"uploads-fail", nil, "encryption-key"},
		{"disk-high", fillDisk("not uploaded yet"), "store-away not-owner encryption-key paused uploads-fail"},
		{"kafka-connection", unsaved, "store-away not-owner"},
		{"kafka-connection", nil, "disk-stalled broker-down"},
		{"recovery-point", nil, "disk-failed disk-stalled broker-down"},
		{"high-watermark", nil, "broker-down"},
		{"broker-down", nil, "disk-full"},
		{"few-handlers", nil, "store-away"},
		{"startup-needs-store", nil, "store-away encryption-key"},
		{"silent-volumes", nil, "store-away"},
		{"cache-small", nil, "cache-disk"},
		{"reads-failed", oneFailedRead(0, codec.ErrKey), "encryption-key"},
		{"reads-failed", oneFailedRead(0, objstore.ErrNotFound), "objects-missing"},
	} {
		if c.change == nil {
			c.change = problemCases[c.code].change
		}
		for cause := range strings.FieldsSeq(c.causes) {
			got := problemOf(t, c.code, c.change, problemCases[cause].change).Fix
			reason, ok := strings.CutPrefix(got, "first fix the problem from which this one follows ("+cause+"): ")
			if !ok || !strings.HasPrefix(problemOf(t, cause, problemCases[cause].change).Problem, reason) {
				t.Errorf("%s with %s advises: %s", c.code, cause, got)
			}
		}
	}
}

func TestIndependentProblemKeepsAdvice(t *testing.T) {
	outage := problemCases["store-away"].change
	for code, change := range map[string]func(*status.Status){
		"disk-high": fillDisk("active"), "kafka-connection": problemCases["kafka-connection"].change,
	} {
		if got, want := problemOf(t, code, change, outage).Fix, problemOf(t, code, change).Fix; got != want {
			t.Errorf("%s in an outage advises: %s", code, got)
		}
	}
}

// A backlog names a limit only if tierfs has measured that limit, and not while nothing can be sent.
func TestBacklogNamesNoUnmeasuredLimit(t *testing.T) {
	rates := func(s *status.Status) {
		s.Backup.Throughput = &status.Throughput{Ingest: 100, Limit: "upload.concurrency", FallingBehind: true}
	}
	for _, p := range []status.Problem{
		problemOf(t, "backup-behind", lateBackup),
		problemOf(t, "backup-behind", lateBackup, rates, problemCases["store-away"].change),
		problemOf(t, "uploads-behind", problemCases["uploads-behind"].change),
	} {
		if strings.Contains(p.Problem+p.Fix, "upload.") {
			t.Errorf("got %+v", p)
		}
	}
}

// The rates are sampled, so they can be older than the end of the backlog.
func TestNoBacklogIsNoProblem(t *testing.T) {
	rates := &status.Throughput{Ingest: 500 << 20, Upload: 300 << 20, Limit: "upload.bandwidth", FallingBehind: true}
	s := healthyStatus()
	s.UploadThroughput = rates
	s.Backup = &status.Backup{State: "on", IntervalSeconds: 60, AgeSeconds: 5, Throughput: rates}
	if got := Problems(s, now); len(got) > 0 {
		t.Errorf("got %+v", got)
	}
}

// Eviction frees no inodes, so their lack does not follow from an outage.
func TestLackOfInodes(t *testing.T) {
	few := func(s *status.Status) { s.Disk.Inodes, s.Disk.FreeInodes = 512, 36 }
	if got := problemOf(t, "disk-high", few, problemCases["store-away"].change); got.Fix != MoreInodes {
		t.Errorf("got %+v", got)
	}
	if got := report(func(s *status.Status) { s.Disk.Inodes, s.Disk.FreeInodes = 512, 52 }); got != "" {
		t.Errorf("below the threshold: %s", got)
	}
}
