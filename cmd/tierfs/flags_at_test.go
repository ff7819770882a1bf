package main

import (
	"testing"
	"time"
)

// A printed time, pasted into --at, must not be before the recovery point that it names.
func TestAtAcceptsPrintedPoint(t *testing.T) {
	point := time.Date(2025, 12, 31, 13, 0, 26, 5e8, time.FixedZone("CET", 3600))
	at, err := parseAt(pointTime(point))
	if err != nil || at.Before(point) || at.Sub(point) >= time.Second {
		t.Errorf("%s was parsed as %v, %v", pointTime(point), at, err)
	}
}
