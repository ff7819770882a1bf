package sched

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

const mib = 1 << 20

// after returns a time, so that the tests need no clock.
func after(d time.Duration) time.Time { return time.Unix(1e9, 0).Add(d) }

// testScheduler has chunks of 8 MiB. memory and bandwidth are in MiB.
func testScheduler(concurrency int, memory, bandwidth int64) *Scheduler {
	s := New(concurrency, 8*mib, bandwidth*mib, after(0))
	s.Memory.Limit = memory * mib
	s.BackgroundAllowed = true
	return s
}

func (s *Scheduler) offer(k fetch.Class, size int64) *Job {
	j := &Job{Class: k, Size: size}
	s.Enqueue(j)
	return j
}

func (s *Scheduler) startAll(at time.Duration) (started []*Job, _ Delay) {
	for {
		j, d := s.Next(after(at))
		if j == nil {
			return started, d
		}
		started = append(started, j)
	}
}

// Each class takes its share of whatever is scarce, and returns all of it.
func TestSchedulerShares(t *testing.T) {
	for name, c := range map[string]struct {
		concurrency             int
		memory, bandwidth, size int64
		want                    [fetch.NumClasses]int // started jobs, in the order of the classes
	}{
		"slots":                   {16, 1024, 0, mib, [fetch.NumClasses]int{16, 16, 12, 12, 12, 12, 8, 8, 8, 8}},
		"one slot":                {1, 1024, 0, mib, [fetch.NumClasses]int{1, 1, 1, 1, 1, 1, 1, 1, 1, 1}},
		"memory":                  {99, 32, 0, 2 * mib, [fetch.NumClasses]int{16, 16, 14, 14, 4, 4, 12, 12, 12, 12}},
		"memory, small lookups":   {99, 8, 0, mib, [fetch.NumClasses]int{99, 8, 7, 7, 2, 2, 6, 6, 6, 6}},
		"larger than the memory":  {99, 8, 0, 9 * mib, [fetch.NumClasses]int{1, 1, 1, 1, 1, 1, 1, 1, 1, 1}},
		"the link and the window": {40, 1024, 0, 8 * mib, [fetch.NumClasses]int{40, 40, 30, 30, 6, 30, 6, 6, 6, 6}},
		"bandwidth":               {16, 1024, 5, 2 * mib, [fetch.NumClasses]int{16, 3, 3, 2, 2, 3, 2, 2, 2, 2}},
	} {
		for k := range fetch.NumClasses {
			s := testScheduler(c.concurrency, c.memory, c.bandwidth)
			for range 200 {
				s.offer(k, c.size)
			}

			for round := range 2 {
				started, _ := s.startAll(0)
				if len(started) != c.want[k] {
					t.Errorf("%s, class %d, round %d: %d jobs start, want %d", name, k, round, len(started), c.want[k])
				}
				for _, j := range started {
					s.Finish(j, j.Size)
					s.SendWindow.Leave(j)
					s.FreeMemory(j)
				}
			}
		}
	}
}

func TestSchedulerNext(t *testing.T) {
	const none = fetch.NumClasses
	for name, c := range map[string]struct {
		running, queued []fetch.Class // of 8 MiB each, in 32 MiB of memory
		bandwidth       int64
		at              time.Duration
		want            fetch.Class
		delay           Delay
	}{
		"the most urgent":           {queued: []fetch.Class{fetch.Warming, fetch.Waiting, fetch.Lookup}, want: fetch.Lookup},
		"past a full send window":   {running: []fetch.Class{fetch.Sending}, queued: []fetch.Class{fetch.Sending, fetch.Yielding}, want: fetch.Yielding},
		"past a full low priority":  {running: []fetch.Class{fetch.Yielding}, queued: []fetch.Class{fetch.Yielding, fetch.Ahead}, want: fetch.Ahead},
		"not past a lack of memory": {running: []fetch.Class{fetch.Ahead, fetch.Ahead, fetch.Ahead}, queued: []fetch.Class{fetch.Imminent, fetch.Yielding}, want: none},
		"during a round":            {running: []fetch.Class{fetch.Predicted}, queued: []fetch.Class{fetch.Ahead}, at: roundPriority - 1, want: none, delay: Delay{RetryAfter: 1}},
		"beside a hanging round":    {running: []fetch.Class{fetch.Predicted}, queued: []fetch.Class{fetch.Ahead}, at: roundPriority, want: fetch.Ahead},
		"throttled":                 {queued: []fetch.Class{fetch.Ahead}, bandwidth: 4, want: none, delay: Delay{1001 * time.Millisecond, true}},
		"warming is not throttling": {queued: []fetch.Class{fetch.Warming}, bandwidth: 4, want: none, delay: Delay{1001 * time.Millisecond, false}},
	} {
		s := testScheduler(16, 32, c.bandwidth)
		for _, k := range c.running {
			s.start(s.offer(k, 8*mib), after(0))
		}
		for _, k := range c.queued {
			s.offer(k, 8*mib)
		}

		got := none
		j, d := s.Next(after(c.at))
		if j != nil {
			got = j.Class
		}
		if got != c.want || d != c.delay {
			t.Errorf("%s: class %d and %+v, want %d and %+v", name, got, d, c.want, c.delay)
		}
	}
}

func TestSchedulerFollowsReaders(t *testing.T) {
	for _, c := range []struct{ queued, reader, promoted, neighbor, demoted fetch.Class }{
		{fetch.Ahead, fetch.Waiting, fetch.Waiting, fetch.Ahead, fetch.Imminent},
		{fetch.Ahead, fetch.Yielding, fetch.Yielding, fetch.Ahead, fetch.Deferred},
		{fetch.Yielding, fetch.Waiting, fetch.Waiting, fetch.Yielding, fetch.Imminent},
		{fetch.Waiting, fetch.Yielding, fetch.Waiting, fetch.Waiting, fetch.Imminent},
		{fetch.Sending, fetch.Waiting, fetch.Waiting, fetch.Predicted, fetch.Imminent},
		{fetch.Sending, fetch.Lookup, fetch.Lookup, fetch.Sending, fetch.Imminent},
	} {
		s := testScheduler(16, 32, 0)
		j, neighbor := s.offer(c.queued, mib), s.offer(c.queued, mib)
		s.Promote(j, c.reader)
		if s.front(c.promoted) != j || neighbor.Class != c.neighbor {
			t.Errorf("%+v: the reader leads to the classes %d and %d", c, j.Class, neighbor.Class)
		}
		s.Demote(j)
		if s.front(c.demoted) != j {
			t.Errorf("%+v: the class is %d without the reader", c, j.Class)
		}
	}
}

func TestSchedulerQueues(t *testing.T) {
	for _, c := range []struct {
		class         fetch.Class
		jobs, readers int
		isTooLong     bool
	}{{fetch.Filling, 16, 0, false}, {fetch.Filling, 17, 0, true}, {fetch.Filling, 24, 3, false}, {fetch.Filling, 25, 3, true}, {fetch.Yielding, 99, 0, false}} {
		s := testScheduler(2, 32, 0)
		for range c.jobs {
			s.offer(c.class, mib)
		}
		if got := s.Surplus(c.class, c.readers) != nil; got != c.isTooLong {
			t.Errorf("%+v: got %v", c, got)
		}
	}

	s := testScheduler(2, 32, 0)
	late, early, tied := &Job{Class: fetch.Ahead, Due: 2}, &Job{Class: fetch.Ahead, Due: 1}, &Job{Class: fetch.Ahead, Due: 1}
	for _, j := range []*Job{late, early, tied} {
		s.Enqueue(j)
	}
	if !slices.Equal(s.Queued(fetch.Ahead), []*Job{early, tied, late}) {
		t.Error("read-ahead is not in the order of the turns")
	}
}

// With 30 MiB/s for each request, the link allows as many requests as its total rewards.
func TestSchedulerClimbs(t *testing.T) {
	for total, want := range map[int]int64{50: 3, 110: 3, 120: 6, 200: 6, 700: 24} {
		l := &testScheduler(1, 0, 0).Link
		for step := range time.Duration(10) {
			requests, end := int(l.ChunksInFlight()), after((step+1)*time.Second)
			l.AddResponses(requests, after(step*time.Second))
			l.Received(min(30*requests, total)*mib, end)
			l.AddResponses(-requests, end)
		}
		if got := l.ChunksInFlight(); got != want {
			t.Errorf("%d requests for %d MiB/s, want %d", got, total, want)
		}
	}
}

// Under a bandwidth limit a reader may overdraw the token bucket, while a background
// fetch waits until its bytes are covered.
func TestBucket(t *testing.T) {
	start := time.Unix(0, 0)
	b := newBucket(1000, start)
	for i, step := range []struct {
		at         time.Duration
		n          int64
		background bool
		want       time.Duration // the wait; 0 if the bytes are granted
	}{
		{0, 400, true, 0},
		{0, 700, true, 101 * time.Millisecond}, // 600 are left
		{0, 5000, false, 0},                    // a reader does not wait for its bytes, but leaves a debt
		{0, 1, false, 4402 * time.Millisecond},
		{4 * time.Second, 1, false, 402 * time.Millisecond},
		{4401 * time.Millisecond, 1, false, 0},
		{4401 * time.Millisecond, 3000, true, 3001 * time.Millisecond}, // more than one second's worth
		{6401 * time.Millisecond, 10, false, 0},
		{7500 * time.Millisecond, 3000, true, 0},
		{7500 * time.Millisecond, 1, false, 2 * time.Millisecond}, // the background leaves nothing, and no debt
		{time.Hour, 1, true, 0},
		{time.Minute, 1, true, 0}, // the clock was set back
	} {
		if got := b.Take(step.n, !step.background, start.Add(step.at)); got.Round(time.Millisecond) != step.want {
			t.Errorf("step %d: wait %v, want %v; %+v", i, got, step.want, b)
		}
	}
	free := newBucket(math.MaxInt64, start)
	free.Take(1<<40, true, start)
	if free.Take(1<<40, false, start) != 0 {
		t.Error("no limit is one")
	}
}
