package upload

import (
	"math"
	"time"
)

// Only a segment of at least minMeasuredSize bytes that took at least minMeasuredTime shows a slow link.
// Quicker uploads end well before their claims expire.
const (
	minMeasuredSize = 64 << 20
	minMeasuredTime = 2 * time.Minute
)

// slowLink limits the uploads on a link that cannot give each of them minBandwidthShare. Sixteen
// uploads of 1 GiB on a link of 32 MiB/s would outlast their claims, so eight run at a time. The zero
// value sets no limit.
type slowLink struct {
	uploads int
	until   time.Time
}

// observe records the end of an upload, with or without success, that was one of the given number.
func (l *slowLink) observe(size int64, took time.Duration, running int, now time.Time) {
	if size < minMeasuredSize || took < minMeasuredTime {
		return
	}
	total := float64(size) / took.Seconds() * float64(running)
	l.uploads = max(baseConcurrency, int(total/minBandwidthShare))
	l.until = now.Add(2 * took) // the next uploads renew the limit if it is still needed
}

// limit returns how many uploads may run.
func (l *slowLink) limit(now time.Time) int {
	if now.After(l.until) {
		return math.MaxInt
	}
	return l.uploads
}
