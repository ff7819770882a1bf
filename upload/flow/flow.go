// Package flow measures whether uploads keep up with the broker's writes, and what limits them. The
// uploads of segments and the backup each supply a [Sample] at regular times, and a [Window] turns
// those into rates. A [Backlog] finds the trend of the last hour. [NewLimiter] enforces a bandwidth limit.
package flow

import (
	"errors"
	"slices"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
)

// ErrTimeLimit means that two requests for one upload were cut after the same time.
var ErrTimeLimit = errors.New(status.CutAtTimeLimit)

// Sample is the state of a flow. Its numbers are bytes before compression. Only their differences
// have a meaning, and only between consecutive samples that have a limit.
type Sample struct {
	Limit   status.Limit
	Written int64 // by the broker
	Due     int64 // the part of Written that is ready to be sent, or has been sent
	Sent    int64 // including the progress of the requests in flight

	// Waiting is the size of the backlog, for a [Backlog]. It is also valid without a limit.
	Waiting int64

	WaitsForDisk bool // the disk is saturated
	// Read can replace Sent while the disk is the limit, because a large segment may then be read for
	// minutes before any of it is sent.
	Read int64
}

// Rates describe a flow that has been at a limit for a minute.
type Rates struct {
	Ingest, Upload int64        // bytes per second in that minute, or in up to ten for the disk's limit
	Limit          status.Limit // the most frequent one
	FallingBehind  bool         // the ingest exceeds the upload, and the backlog has grown
	GrownInADay    bool         // the flow has been at a limit for a day, and its backlog has grown meanwhile
}

const (
	rateSpan = time.Minute
	// trendSpan is the time over which the backlog is compared. It is longer than rateSpan, because a
	// backlog of segments shrinks between any two rolls.
	trendSpan = 10 * time.Minute
)

// Window has the recent samples since a flow has reached a limit. The zero value is ready to use.
type Window struct {
	samples []timedSample
	hourly  []timedSample // of the last day, and one before it
}

type timedSample struct {
	Sample
	at time.Time
}

// Add records a sample. It returns false unless the flow has been at a limit for a minute.
func (w *Window) Add(s Sample, now time.Time) (Rates, bool) {
	if s.Limit == status.NoLimit {
		*w = Window{}
		return Rates{}, false
	}
	w.samples = slices.DeleteFunc(w.samples, func(old timedSample) bool { return now.Sub(old.at) > trendSpan })
	w.samples = append(w.samples, timedSample{s, now})
	grownInADay := w.addHourly(timedSample{s, now})

	recent := slices.IndexFunc(w.samples, func(old timedSample) bool {
		return now.Sub(old.at).Round(time.Second) < rateSpan
	})
	if recent == 0 {
		return Rates{}, false
	}
	oldest, from := w.samples[0], w.samples[recent-1]
	perSecond := func(bytes int64) int64 { return int64(float64(max(bytes, 0)) / now.Sub(from.at).Seconds()) }
	r := Rates{Ingest: perSecond(s.Written - from.Written), Upload: perSecond(s.Sent - from.Sent), Limit: mostFrequent(w.samples[recent:])}
	if waitedForDisk(w.samples[recent:]) {
		// A single minute may be spent on other I/O for one large segment, such as its spool.
		from = w.limitedSince()
		r = Rates{Ingest: perSecond(s.Written - from.Written), Upload: perSecond(max(s.Read-from.Read, s.Sent-from.Sent)), Limit: status.LimitDisk}
	}

	r.FallingBehind = s.backlog() > oldest.backlog() && r.Ingest > r.Upload
	r.GrownInADay = grownInADay
	return r, true
}

// limitedSince returns the oldest sample from which on the disk has been the limit. There must be one.
func (w *Window) limitedSince() timedSample {
	first := 0
	for !waitedForDisk(w.samples[first+1:]) {
		first++
	}
	return w.samples[first]
}

func (s Sample) backlog() int64 { return s.Due - s.Sent }

// addHourly keeps one sample an hour, and reports whether the newest of those has a larger backlog
// than the one at the same hour of the day before.
func (w *Window) addHourly(s timedSample) (grown bool) {
	const hours = 24
	if n := len(w.hourly); n == 0 || s.at.Sub(w.hourly[n-1].at) >= time.Hour {
		w.hourly = append(w.hourly[max(n-hours, 0):], s)
	}
	return len(w.hourly) > hours && w.hourly[hours].backlog() > w.hourly[0].backlog()
}

// waitedForDisk reports whether nearly all samples have waited for the disk. Under another limit,
// the reads pause between two segments.
func waitedForDisk(samples []timedSample) bool {
	waited := 0
	for _, s := range samples {
		if s.WaitsForDisk {
			waited++
		}
	}
	return 5*waited >= 4*len(samples)
}

func mostFrequent(samples []timedSample) (most status.Limit) {
	counts := map[status.Limit]int{}
	for _, s := range samples {
		counts[s.Limit]++
		if counts[s.Limit] >= counts[most] {
			most = s.Limit
		}
	}
	return most
}
