package health

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/coldread"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/status"
)

func logged(condition string, ago time.Duration) func(*status.Status) {
	return func(s *status.Status) {
		s.Alerts = append(s.Alerts, status.Alert{Condition: condition, Message: "cannot work", Detail: "err=refused", Since: now.Add(-ago)})
	}
}

func oneFailedRead(ago time.Duration, err error) func(*status.Status) {
	return func(s *status.Status) {
		s.FailedReads = status.FailedReads{Reads: 1, Last: now.Add(-ago), File: "a-0/0.log", Error: err.Error()}
	}
}

// report returns the codes and texts of the problems after some changes to a healthy mount.
func report(changes ...func(*status.Status)) (text string) {
	s := healthyStatus()
	for _, change := range changes {
		change(s)
	}
	for _, p := range Problems(s, now) {
		text += p.Code + ": " + p.Problem + "\n"
	}
	return text
}

func TestAlerts(t *testing.T) {
	if got := report(logged("manifests", time.Second)); got != "" {
		t.Errorf("a condition that has just begun: %s", got)
	}
	if got := report(logged("", 0)); !strings.HasPrefix(got, "needs-attention") {
		t.Errorf("an event: %q", got)
	}
	if got := report(problemCases["store-away"].change, logged("manifests", time.Hour), logged("housekeeping", time.Hour)); got != report(problemCases["store-away"].change) {
		t.Errorf("the effects of an outage: %s", got)
	}
}

func TestOneFailedReadNamesItsCause(t *testing.T) {
	for want, err := range map[string]error{
		"fetch.deny":          coldread.ErrDenied,
		"give way":            fmt.Errorf("%w: %w", coldread.ErrBusy, coldread.ErrUnavailable),
		"fetch.bandwidth":     fmt.Errorf("%w: %w", coldread.ErrBandwidth, coldread.ErrUnavailable),
		"slow or unreachable": coldread.ErrUnavailable,
		"encryption key":      fmt.Errorf("%w: %w", coldread.ErrUnavailable, codec.ErrKey),
		"credentials":         fmt.Errorf("%w: %w", coldread.ErrUnavailable, objstore.ErrAuth),
		"in the details":      fmt.Errorf("something new"),
	} {
		if got := report(oneFailedRead(time.Minute, err)); !strings.HasPrefix(got, "reads-failed") || !strings.Contains(got, want) {
			t.Errorf("%v: got %q, want %q", err, got, want)
		}
		if got := report(oneFailedRead(5*time.Minute, err)); got != "" {
			t.Errorf("%v, five minutes ago: %s", err, got)
		}
	}
}

// The operator must learn of a removal before the broker starts, and must get only one advice.
func TestRemovedFiles(t *testing.T) {
	s := healthyStatus()
	logged("removed-files", 0)(s)
	if found := Problems(s, now); len(found) > 0 {
		t.Errorf("a broker that is about to replicate the partitions again: %+v", found)
	}

	s.BrokerStopped = true
	found := Problems(s, now)
	if len(found) != 2 || found[0].Code != "removed-files" || !strings.Contains(found[1].Fix, "(removed-files)") {
		t.Errorf("a stopped broker: %+v", found)
	}
}
