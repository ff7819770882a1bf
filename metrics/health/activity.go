package health

import (
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/metrics/status"
)

const (
	// SampleInterval is the time between two samples.
	SampleInterval = 10 * time.Second
	// maxSamples is the number of samples in an hour.
	maxSamples = int(time.Hour/SampleInterval) + 1
)

// Activity contains samples and running totals. Its methods are safe for concurrent use. The zero
// value is ready to use.
type Activity struct {
	mu      sync.Mutex // guards the fields below
	samples []admin.Sample
	last    status.Requests // running totals since the daemon started
	// midnight has the totals at the last midnight, or zero. Its Since is the start of that day or
	// of the daemon.
	midnight status.Requests
}

// Add records a sample and the current totals. totals.Since is when the daemon started.
func (a *Activity) Add(s admin.Sample, totals status.Requests) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.midnight.Since.IsZero() {
		a.midnight.Since = totals.Since
	}
	if day := dayOf(s.At); day.After(a.midnight.Since) {
		a.midnight, a.midnight.Since = a.last, day
	}
	a.last = totals
	a.samples = append(a.samples, s)
	if len(a.samples) > maxSamples {
		a.samples = append(a.samples[:0], a.samples[1:]...)
	}
}

// dayOf returns the midnight before t, in the local time zone.
func dayOf(t time.Time) time.Time {
	year, month, day := t.Local().Date()
	return time.Date(year, month, day, 0, 0, 0, 0, time.Local)
}

// Samples returns the samples of the last hour.
func (a *Activity) Samples() admin.History {
	a.mu.Lock()
	defer a.mu.Unlock()
	return admin.History{Every: SampleInterval.Seconds(), Samples: append([]admin.Sample{}, a.samples...)}
}

// Today returns the requests since midnight, or since the daemon started, given the current totals.
func (a *Activity) Today(totals status.Requests) status.Requests {
	a.mu.Lock()
	defer a.mu.Unlock()
	from := a.midnight
	if from.Since.IsZero() {
		from.Since = totals.Since
	}
	return status.Requests{
		Since: from.Since, Put: totals.Put - from.Put, Get: totals.Get - from.Get, Head: totals.Head - from.Head,
		Delete: totals.Delete - from.Delete, List: totals.List - from.List,
		Sent: totals.Sent - from.Sent, Received: totals.Received - from.Received,
	}
}

// growthSamples is the number of samples that DiskGrowth uses.
const growthSamples = int(10*time.Minute/SampleInterval) + 1

// DiskGrowth returns by how many bytes per second the disk usage has grown recently. It ignores the
// intervals in which the usage fell, so that it predicts the growth without eviction.
func (a *Activity) DiskGrowth() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	recent := a.samples[max(0, len(a.samples)-growthSamples):]
	var grown int64
	var elapsed time.Duration
	for i := 1; i < len(recent); i++ {
		if delta := recent[i].DiskUsed - recent[i-1].DiskUsed; delta >= 0 {
			grown += delta
			elapsed += recent[i].At.Sub(recent[i-1].At)
		}
	}
	return grown / max(int64(elapsed/time.Second), 1)
}
