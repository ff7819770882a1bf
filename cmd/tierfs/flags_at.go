package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/mount/control"
)

// parseAt parses the value of --at. It returns the zero time for "latest".
func parseAt(value string) (time.Time, error) {
	if strings.EqualFold(value, "latest") {
		return time.Time{}, nil
	}
	now := time.Now().UTC()
	at, err := control.ParseTime(value, now)
	if err != nil {
		return at, fmt.Errorf("--at: %w", err)
	}
	if at.Sub(now) > time.Minute { // the clocks may differ a little
		return at, fmt.Errorf("--at %s is in the future, because it is now %s; check the time zone, or use --at latest", value, now.Format(time.RFC3339))
	}
	return at, nil
}
