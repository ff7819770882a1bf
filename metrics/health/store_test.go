package health

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/transport"
	"github.com/tierfs/tierfs/metrics/status"
)

func TestReadAdviceFollowsError(t *testing.T) {
	for _, c := range []struct {
		kind                error
		response, code, fix string
	}{
		{transport.ErrRefused, "400 KMS.DisabledException", "reads-fail", "enable the key"},
		{objstore.ErrAuth, "403 AccessDenied: not authorized to perform: kms:Decrypt", "reads-fail", "the key's policy"},
		{objstore.ErrAuth, "403 KeyVaultEncryptionKeyNotFound", "reads-fail", "enable the key"},
		{transport.ErrRefused, "400 InvalidRequest", "reads-fail", "that the store names"},
		{objstore.ErrConfig, "404 NoSuchBucket", "reads-fail", "correct the bucket"},
		{objstore.ErrThrottled, "400 KMS.ThrottlingException", "reads-slow", "request limits"},
		{objstore.ErrTransient, "504", "reads-slow", "latency"},
	} {
		message := fmt.Sprintf("%v: get kms-0/0.log: %v: the host returned %s", coldread.ErrUnavailable, c.kind, c.response)
		for since, code := range map[time.Duration]string{time.Second: "reads-failed", time.Minute: c.code} {
			s := healthyStatus()
			timeouts(since, 0, message)(s)
			s.FailedReads.Error = message
			if got := Problems(s, now); len(got) != 1 || got[0].Code != code || !strings.Contains(got[0].Fix, c.fix) {
				t.Errorf("%s for %v: %+v", c.response, since, got)
			}
		}
	}
}

func TestUploadAdviceFollowsError(t *testing.T) {
	for message, fix := range map[string]string{"KMS.DisabledException": "enable the key", "store.s3.sse is not set": "set store.s3.sse"} {
		for _, code := range []string{"store-away", "uploads-fail"} {
			s := healthyStatus()
			problemCases[code].change(s)
			s.Store.Error, s.UploadStalledWhy = message, message
			if got := Problems(s, now); len(got) != 1 || !strings.Contains(got[0].Fix, fix) {
				t.Errorf("%s: %+v", message, got)
			}
		}
	}
}

// The circuit breaker stalls the uploads before the outage counts as a problem.
func TestOutageIsNeverReportedAsFailingUploads(t *testing.T) {
	for age := time.Duration(0); age < 2*time.Minute; age += time.Second {
		for why, want := range map[string]string{
			"the store has been unreachable since 2026-12-20T03:00:00Z": "",
			"orders-0: 500": "uploads-fail", // for a minute, while other requests have succeeded
		} {
			s := healthyStatus()
			s.Store.Reachable, s.Store.Since = false, now.Add(-age)
			s.UploadStalled, s.UploadStalledWhy = true, why
			if age >= unreachableAfter {
				want = "store-away"
			}

			got := ""
			for _, p := range Problems(s, now) {
				got += p.Code
			}
			if got != want {
				t.Fatalf("%q after %v: got %q, want %q", why, age, got, want)
			}
		}
	}
}

// Whichever loop meets a full store, the status has one fix, and names the way to free space.
func TestFullStore(t *testing.T) {
	message := "put p/k: " + objstore.ErrFull.Error()
	manifests := status.Alert{Condition: "manifests", Message: "cannot write manifests", Detail: message, Since: now.Add(-time.Hour)}
	for name, change := range map[string]func(*status.Status){
		"uploads":   func(s *status.Status) { s.UploadStalled, s.UploadStalledWhy = true, message },
		"manifests": func(s *status.Status) { s.Alerts = []status.Alert{manifests} },
		"backup": func(s *status.Status) {
			s.Backup = &status.Backup{Error: message, AgeSeconds: 3600, IntervalSeconds: 60}
		},
	} {
		s := healthyStatus()
		change(s)
		got := Problems(s, now)
		if len(got) == 0 || got[0].Code != "uploads-fail" || !strings.Contains(got[0].Fix, "backup.history") {
			t.Errorf("%s: %+v", name, got)
			continue
		}
		for _, p := range got[1:] {
			if p.Code == "needs-attention" || !strings.Contains(p.Fix, "(uploads-fail)") {
				t.Errorf("%s: %+v", name, p)
			}
		}
	}
}

func TestVersioningCauses(t *testing.T) {
	for message, want := range map[string][2]string{
		objstore.ErrVersionLimit.Error():                    {"limit on versions", "expire noncurrent versions"},
		"a policy explicitly denies s3:DeleteObjectVersion": {"denies s3:DeleteObjectVersion", "explicit Deny"},
	} {
		for _, change := range []func(*status.Status){
			func(s *status.Status) { s.Alerts = []status.Alert{{Message: "it fails", Detail: message}} },
			func(s *status.Status) {
				s.Backup = &status.Backup{Error: message, AgeSeconds: 3600, IntervalSeconds: 60}
			},
		} {
			s := healthyStatus()
			change(s)
			got := Problems(s, now)
			if len(got) != 1 || !strings.Contains(got[0].Problem, want[0]) || !strings.Contains(got[0].Fix, want[1]) {
				t.Errorf("%s: %+v", message, got)
			}
		}
	}
}
