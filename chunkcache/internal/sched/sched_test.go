package chunkcache

import (
	"slices"
	"testing"
	"time"
)

// testScheduler has chunks of 8 MiB. memory and bandwidth are in MiB.
func testScheduler(concurrency int, memory, bandwidth int64) *scheduler {
	s := newScheduler(concurrency, 8*mib, bandwidth*mib, after(0))
	s.memory.limit = memory * mib
	s.backgroundAllowed = true
	return s
}

func (s *scheduler) offer(k class, size int64) *job {
	j := &job{class: k, size: size}
	s.enqueue(j)
	return j
}

func (s *scheduler) startAll(at time.Duration) (started []*job, _ delay) {
	for {
		j, d := s.next(after(at))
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
		want                    [classes]int // started jobs, in the order of the classes
	}{
		"slots":                   {16, 1024, 0, mib, [classes]int{16, 16, 12, 12, 12, 12, 8, 8, 8, 8}},
		"one slot":                {1, 1024, 0, mib, [classes]int{1, 1, 1, 1, 1, 1, 1, 1, 1, 1}},
		"memory":                  {99, 32, 0, 2 * mib, [classes]int{16, 16, 14, 14, 4, 4, 12, 12, 12, 12}},
		"memory, small lookups":   {99, 8, 0, mib, [classes]int{99, 8, 7, 7, 2, 2, 6, 6, 6, 6}},
		"larger than the memory":  {99, 8, 0, 9 * mib, [classes]int{1, 1, 1, 1, 1, 1, 1, 1, 1, 1}},
		"the link and the window": {40, 1024, 0, 8 * mib, [classes]int{40, 40, 30, 30, 6, 30, 6, 6, 6, 6}},
		"bandwidth":               {16, 1024, 5, 2 * mib, [classes]int{16, 3, 3, 2, 2, 3, 2, 2, 2, 2}},
	} {
		for k := range classes {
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
					s.finish(j, j.size)
					s.sendWindow.leave(j)
					s.freeMemory(j)
				}
			}
		}
	}
}

func TestSchedulerNext(t *testing.T) {
	const none = classes
	for name, c := range map[string]struct {
		running, queued []class // of 8 MiB each, in 32 MiB of memory
		bandwidth       int64
		at              time.Duration
		want            class
		delay           delay
	}{
		"the most urgent":           {queued: []class{warming, waiting, lookup}, want: lookup},
		"past a full send window":   {running: []class{sending}, queued: []class{sending, yielding}, want: yielding},
		"past a full low priority":  {running: []class{yielding}, queued: []class{yielding, ahead}, want: ahead},
		"not past a lack of memory": {running: []class{ahead, ahead, ahead}, queued: []class{imminent, yielding}, want: none},
		"during a round":            {running: []class{predicted}, queued: []class{ahead}, at: roundPriority - 1, want: none, delay: delay{retryAfter: 1}},
		"beside a hanging round":    {running: []class{predicted}, queued: []class{ahead}, at: roundPriority, want: ahead},
		"throttled":                 {queued: []class{ahead}, bandwidth: 4, want: none, delay: delay{1001 * time.Millisecond, true}},
		"warming is not throttling": {queued: []class{warming}, bandwidth: 4, want: none, delay: delay{1001 * time.Millisecond, false}},
	} {
		s := testScheduler(16, 32, c.bandwidth)
		for _, k := range c.running {
			s.start(s.offer(k, 8*mib), after(0))
		}
		for _, k := range c.queued {
			s.offer(k, 8*mib)
		}

		got := none
		j, d := s.next(after(c.at))
		if j != nil {
			got = j.class
		}
		if got != c.want || d != c.delay {
			t.Errorf("%s: class %d and %+v, want %d and %+v", name, got, d, c.want, c.delay)
		}
	}
}

func TestSchedulerFollowsReaders(t *testing.T) {
	for _, c := range []struct{ queued, reader, promoted, neighbor, demoted class }{
		{ahead, waiting, waiting, ahead, imminent},
		{ahead, yielding, yielding, ahead, deferred},
		{yielding, waiting, waiting, yielding, imminent},
		{waiting, yielding, waiting, waiting, imminent},
		{sending, waiting, waiting, predicted, imminent},
		{sending, lookup, lookup, sending, imminent},
	} {
		s := testScheduler(16, 32, 0)
		j, neighbor := s.offer(c.queued, mib), s.offer(c.queued, mib)
		s.promote(j, c.reader)
		if s.front(c.promoted) != j || neighbor.class != c.neighbor {
			t.Errorf("%+v: the reader leads to the classes %d and %d", c, j.class, neighbor.class)
		}
		s.demote(j)
		if s.front(c.demoted) != j {
			t.Errorf("%+v: the class is %d without the reader", c, j.class)
		}
	}
}

func TestSchedulerQueues(t *testing.T) {
	for _, c := range []struct {
		class         class
		jobs, readers int
		isTooLong     bool
	}{{filling, 16, 0, false}, {filling, 17, 0, true}, {filling, 24, 3, false}, {filling, 25, 3, true}, {yielding, 99, 0, false}} {
		s := testScheduler(2, 32, 0)
		for range c.jobs {
			s.offer(c.class, mib)
		}
		if got := s.surplus(c.class, c.readers) != nil; got != c.isTooLong {
			t.Errorf("%+v: got %v", c, got)
		}
	}

	s := testScheduler(2, 32, 0)
	late, early, tied := &job{class: ahead, due: 2}, &job{class: ahead, due: 1}, &job{class: ahead, due: 1}
	for _, j := range []*job{late, early, tied} {
		s.enqueue(j)
	}
	if !slices.Equal(s.queued(ahead), []*job{early, tied, late}) {
		t.Error("read-ahead is not in the order of the turns")
	}
}

// With 30 MiB/s for each request, the link allows as many requests as its total rewards.
func TestSchedulerClimbs(t *testing.T) {
	for total, want := range map[int]int64{50: 3, 110: 3, 120: 6, 200: 6, 700: 24} {
		l := &testScheduler(1, 0, 0).link
		for step := range time.Duration(10) {
			requests, end := int(l.chunksInFlight()), after((step+1)*time.Second)
			l.addResponses(requests, after(step*time.Second))
			l.received(min(30*requests, total)*mib, end)
			l.addResponses(-requests, end)
		}
		if got := l.chunksInFlight(); got != want {
			t.Errorf("%d requests for %d MiB/s, want %d", got, total, want)
		}
	}
}
