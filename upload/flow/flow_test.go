package flow

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
)

func sample(limit status.Limit, written, due, sent int64) Sample {
	return Sample{Limit: limit, Written: written, Due: due, Sent: sent}
}

func TestWindow(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	// steady has rates in MiB/s. Segments become due when they have 1 GiB.
	steady := func(ingest, upload, second int64) Sample {
		written := gib - mib + ingest*mib*second
		return sample(status.LimitConcurrency, written, written/gib*gib, upload*mib*second)
	}
	for name, c := range map[string]struct {
		at       func(second int64) Sample
		from, to int64 // the seconds in which the flow is falling behind
	}{
		"overload":                  {func(s int64) Sample { return steady(500, 400, s) }, 60, 2000},
		"overload with rare rolls":  {func(s int64) Sample { return steady(8, 4, s) }, 60, 2000},
		"shrinking backlog":         {at: func(s int64) Sample { return steady(8, 10, s) }},
		"only active segments grow": {at: func(s int64) Sample { return sample(status.LimitLink, 20*s, 0, 10*s) }},
		"many segments roll":        {at: func(s int64) Sample { return sample(status.LimitLink, s, 100*s, 10*s) }},
		"the ingest ends":           {func(s int64) Sample { return sample(status.LimitLink, 20*min(s, 300), 20*min(s, 300), 10*s) }, 60, 330},
		"short bursts": {at: func(s int64) Sample {
			if s%60 == 0 {
				return Sample{}
			}
			return steady(500, 400, s)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			var w Window
			for s := int64(0); s < 2000; s += 10 {
				if r, _ := w.Add(c.at(s), time.Unix(s, 0)); r.FallingBehind != (c.from <= s && s < c.to) {
					t.Fatalf("after %d s: %+v", s, r)
				}
			}
		})
	}
}

func TestRatesNameTheUsualLimit(t *testing.T) {
	var w Window
	var got Rates
	for i, limit := range []status.Limit{status.LimitLink, status.LimitLink, status.LimitBandwidth, status.LimitBandwidth, status.LimitLink, status.LimitBandwidth, status.LimitDiskOrCPU} {
		s := int64(10 * i)
		got, _ = w.Add(sample(limit, 30*s, 30*s, 20*s), time.Unix(s, 0))
	}
	if got != (Rates{Ingest: 30, Upload: 20, Limit: status.LimitBandwidth, FallingBehind: true}) {
		t.Errorf("got %+v", got)
	}
}

func TestCountIgnoresRetries(t *testing.T) {
	var sent atomic.Int64
	body := Count(strings.NewReader("0123456789"), &sent, 2)
	for _, off := range []int64{0, 4, 0, 4, 8} {
		_, _ = body.ReadAt(make([]byte, 4), off)
	}
	if sent.Load() != 20 {
		t.Errorf("got %d", sent.Load())
	}
}

func TestSaturated(t *testing.T) {
	var r Requests
	for _, c := range []struct {
		bytes int64
		took  time.Duration
		want  bool
	}{
		{100, time.Second, false}, {80 << 20, time.Second, false}, {30 << 20, time.Second, false}, {100, time.Second, false},
		{1 << 20, 100 * time.Millisecond, false}, {10 << 20, time.Second, true}, {8 << 20, 100 * time.Millisecond, false},
	} {
		r.Observe(c.bytes, c.took)
		if r.Saturated() != c.want {
			t.Errorf("wrong after %+v", c)
		}
	}
}

// The disk is the limit only if the reads hardly pause, whatever limits the PUTs between them.
func TestDiskIsTheLimit(t *testing.T) {
	for every, want := range map[int64]Rates{10: {Upload: 7, Limit: status.LimitDisk}, 20: {Limit: status.LimitBandwidth}} {
		var w Window
		var got Rates
		for s := int64(0); s <= 60; s += 10 {
			got, _ = w.Add(Sample{Limit: status.LimitBandwidth, WaitsForDisk: s%every == 0, Read: 7 * s}, time.Unix(s, 0))
		}
		if got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

// The broker takes 60 % of a disk for eight hours a day. Its other hours decide about the backlog.
func TestGrownInADay(t *testing.T) {
	for quiet, grows := range map[int64]bool{30: false, 48: true} {
		var w Window
		s := Sample{Limit: status.LimitDiskOrCPU, Due: 1 << 40}
		for minute := range int64(3 * 24 * 60) {
			ingest := quiet
			if minute/60%24 < 8 {
				ingest = 60
			}
			s.Due += ingest
			s.Sent += 100 - ingest
			if r, _ := w.Add(s, time.Unix(60*minute, 0)); r.GrownInADay != (grows && minute >= 24*60) {
				t.Fatalf("with %d %%, after %d minutes: %+v", quiet, minute, r)
			}
		}
	}
}

func TestForgottenRequestsDoNotSaturate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Requests
		r.Observe(100<<20, time.Second)
		r.Observe(100<<20, time.Minute)
		r.Forget()

		time.Sleep(time.Second)
		r.Observe(100<<20, time.Minute) // it was in flight
		if r.Saturated() {
			t.Error("a request from before counts")
		}

		time.Sleep(time.Minute)
		r.Observe(100<<20, time.Minute)
		if !r.Saturated() {
			t.Error("a later request does not count")
		}
	})
}
