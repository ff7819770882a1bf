// Package flow measures whether uploads keep up with the broker's writes, and what limits them. The
// uploads of segments and the backup each supply a [Sample] at regular times, and a [Window] turns
// those into rates.
package flow

import (
	"errors"
	"slices"
	"time"
)

// Limit is what keeps waiting data from being sent. The values appear in the status.
type Limit string

// These are the limits.
const (
	None            Limit = ""
	Bandwidth       Limit = "upload.bandwidth"
	Concurrency     Limit = "upload.concurrency"
	PartitionWindow Limit = "partition-window"
	Throttling      Limit = "store-throttling"
	Link            Limit = "link"
	DiskOrCPU       Limit = "disk-or-cpu"
)

// ErrTimeLimit means that two requests for one upload were cut after the same time.
var ErrTimeLimit = errors.New("requests are cut at a time limit")

// Sample is the state of a flow. Its numbers are bytes before compression. Only their differences
// have a meaning, and only between consecutive samples that have a limit.
type Sample struct {
	Limit   Limit
	Written int64 // by the broker
	Due     int64 // the part of Written that is ready to be sent, or has been sent
	Sent    int64 // including the progress of the requests in flight
}

// Rates describe a flow that has been at a limit for a minute.
type Rates struct {
	Ingest, Upload int64 // bytes per second in that minute
	Limit          Limit // the most frequent one
	FallingBehind  bool  // the ingest exceeds the upload, and the backlog has grown
}

const (
	rateSpan = time.Minute
	// trendSpan is the time over which the backlog is compared. It is longer than rateSpan, because a
	// backlog of segments shrinks between any two rolls.
	trendSpan = 10 * time.Minute
)

// Window has the recent samples since a flow has reached a limit. The zero value is ready to use.
type Window struct{ samples []timedSample }

type timedSample struct {
	Sample
	at time.Time
}

// Add records a sample. It returns false unless the flow has been at a limit for a minute.
func (w *Window) Add(s Sample, now time.Time) (Rates, bool) {
	if s.Limit == None {
		w.samples = nil
		return Rates{}, false
	}
	w.samples = slices.DeleteFunc(w.samples, func(old timedSample) bool { return now.Sub(old.at) > trendSpan })
	w.samples = append(w.samples, timedSample{s, now})
	recent := slices.IndexFunc(w.samples, func(old timedSample) bool {
		return now.Sub(old.at).Round(time.Second) < rateSpan
	})
	if recent == 0 {
		return Rates{}, false
	}
	oldest, from := w.samples[0], w.samples[recent-1]
	perSecond := func(bytes int64) int64 { return int64(float64(max(bytes, 0)) / now.Sub(from.at).Seconds()) }
	r := Rates{Ingest: perSecond(s.Written - from.Written), Upload: perSecond(s.Sent - from.Sent), Limit: mostFrequent(w.samples[recent:])}
	grown := s.Due-s.Sent > oldest.Due-oldest.Sent
	r.FallingBehind = grown && r.Ingest > r.Upload
	return r, true
}

func mostFrequent(samples []timedSample) (most Limit) {
	counts := map[Limit]int{}
	for _, s := range samples {
		counts[s.Limit]++
		if counts[s.Limit] >= counts[most] {
			most = s.Limit
		}
	}
	return most
}
