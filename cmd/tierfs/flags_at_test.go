package main

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
)

// A printed time, pasted into --at, must not be before the recovery point that it names.
func TestAtAcceptsPrintedPoint(t *testing.T) {
	point := time.Date(2025, 12, 31, 13, 0, 26, 5e8, time.FixedZone("CET", 3600))
	at, err := parseAt(report.PointTime(point))
	if err != nil || at.Before(point) || at.Sub(point) >= time.Second {
		t.Errorf("%s was parsed as %v, %v", report.PointTime(point), at, err)
	}
}

// To a Kafka user, 0 is the beginning of a log. As a duration it is its end.
func TestTimeFlagsRefuseBareNumber(t *testing.T) {
	w := newWorld(t, 0)
	from := "--from=fs:" + w.store
	attach := []string{"attach", from, "--bootstrap-server=127.0.0.1:1", "--topic=orders"}
	for _, args := range [][]string{
		{"cat", from, "orders", "--since=0"}, {"cat", from, "orders", "--until=0"}, {"cat", from, "orders", "--at=0"},
		append(attach, "--until=0"), append(attach, "--at=0"),
		{"offsets", from, "--group=g", "--at=0"}, {"cache", "warm", w.backingDir, "--since=0"},
	} {
		w.fails(2, []string{"is ambiguous", "now", "1970-01-01T00:00:00Z"}, args...)
	}
}
