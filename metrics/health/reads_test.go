package health

import (
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/status"
)

// wantWords fails the test unless the texts of a problem contain all of the words.
func wantWords(t *testing.T, p status.Problem, words ...string) {
	t.Helper()
	text := strings.Join([]string{p.Problem, p.Detail, p.Fix}, "\n")
	for _, want := range words {
		if !strings.Contains(text, want) {
			t.Errorf("the problem lacks %q:\n%s", want, text)
		}
	}
}

func TestUninspectedBrokerIsAnError(t *testing.T) {
	const why = "process 7: tierfs may not read the system calls of its threads"
	s := healthyStatus()
	s.Uninspected = why

	found := Problems(s, now)
	if len(found) != 1 || found[0].Code != "needs-attention" || found[0].Severity != status.SeverityError {
		t.Fatalf("got %+v", found)
	}
	wantWords(t, found[0], "cannot inspect Kafka", why, "SYS_PTRACE", "PID namespace")
}

// A log line that needs an operator has the same code, and must not hide the broker's problem.
func TestUninspectedBrokerBesideAnAlert(t *testing.T) {
	s := healthyStatus()
	s.Uninspected = "it runs outside the PID namespace of tierfs"
	problemCases["needs-attention"].change(s)

	found := Problems(s, now)
	if len(found) != 2 {
		t.Fatalf("got %+v", found)
	}
	wantWords(t, found[0], s.Uninspected)
	wantWords(t, found[1], "cannot work")
}

// blockedRead returns the change for a thread whose last attempt to read a lost object was some time ago.
// Each attempt also counts as an unreadable read.
func blockedRead(ago time.Duration) func(*status.Status) {
	return func(s *status.Status) {
		series := status.ReadSeries{
			Reads: 60, Since: now.Add(-time.Minute), Last: now.Add(-ago),
			File: "/var/lib/kafka/a-0/0.log", Error: "get k: " + objstore.ErrNotFound.Error(),
		}
		s.FailedReads.Blocked = series
		s.FailedReads.Unreadable = series
	}
}

func TestBlockedReadNamesTheWayOut(t *testing.T) {
	p := problemOf(t, "reads-fail", blockedRead(time.Second))
	wantWords(t, p, "log cleaner", "waits for /var/lib/kafka/a-0/0.log", "an object is missing", "get k",
		"once the object is back", "kill the broker", "do not delete the topic")
	if p.Severity != status.SeverityError || !p.Since.Equal(now.Add(-time.Minute)) {
		t.Errorf("got %+v", p)
	}
}

// The advice to kill the broker ends soon after the wait.
func TestBlockedReadEnds(t *testing.T) {
	p := problemOf(t, "reads-fail", blockedRead(blockedOver))
	if strings.Contains(p.Fix, "kill the broker") {
		t.Errorf("got %+v", p)
	}
}
