package upload

import (
	"context"
	"sync"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
)

// The uplink begins with one slot, and doubles the slots for as long as that raises the total rate.
// From time to time it tries twice and half as many again, because the link can change.
const (
	// minGain is the part by which twice as many senders must raise the rate, and maxLoss the part by
	// which half as many may lower it.
	minGain = 0.15
	maxLoss = 0.1
	// fastRate is a rate in bytes per second at which a segment is stored soon enough. There is a slot
	// for each such part of the total, so no probe slows down a fast store.
	fastRate = 16 << 20

	// The time between two probes in the same direction doubles from minProbeInterval, which corrects
	// a wrong measurement soon.
	minProbeInterval = 5 * time.Second
	maxProbeInterval = time.Minute

	// A measurement needs sampleBytes for each sender and once more, because sockets accept bytes in
	// bursts. It ends after maxSampleTime for each sender in any case.
	sampleBytes   = 2 << 20
	maxSampleTime = 4 * time.Second
	sampleTick    = 50 * time.Millisecond

	// socketBytes is about what a connection accepts ahead of the link.
	socketBytes  = 1 << 20
	maxDrainTime = 10 * time.Second
)

// sample is a measurement of the uplink.
type sample struct {
	rate       float64      // bytes per second
	needed     float64      // see neededRate
	senders    float64      // the average number that had a slot
	bottleneck status.Limit // what the senders mostly waited for
	cutBefore  time.Time    // of the last cut before the measurement
}

// minSlots returns the fewest slots that the rate calls for. Each request must still finish in half
// of its time limit, because one that a probe has begun waits for another one first.
func (s sample) minSlots() int {
	inTime := max(int(s.rate/(2*s.needed)), 1)
	return min(int(s.rate/fastRate)+1, inTime)
}

// rateOfEach returns the rate of one sender.
func (s sample) rateOfEach() float64 { return s.rate / s.senders }

// stopwatch sums the time of concurrent waits. It includes those that have not ended, such as a
// read of a stalled disk.
type stopwatch struct {
	mu      sync.Mutex // guards the fields below
	waits   int
	total   time.Duration // at the time updated
	updated time.Time
}

// add changes the number of waits, and returns the sum so far.
func (w *stopwatch) add(waits int) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()

	now := time.Now()
	w.total += time.Duration(w.waits) * now.Sub(w.updated)
	w.waits += waits
	w.updated = now
	return w.total
}

// run adapts the slots until ctx ends. It is idle unless several segments are to be sent.
func (l *uplink) run(ctx context.Context) {
	competing := func() bool {
		sending, waiting := l.counts()
		return sending+waiting > 1
	}

	var moreDue, fewerDue time.Time
	var probedRate float64 // when more slots last did not help
	interval := minProbeInterval
	for ctx.Err() == nil && l.await(ctx, nil, competing) == nil {
		base, ok := l.measure(ctx)
		if !ok {
			continue
		}

		slots, _ := l.state()
		_, waiting := l.counts()
		collapsed := base.rate < probedRate/2 // perhaps a sender hangs
		switch now := time.Now(); {
		case base.minSlots() > slots:
			l.setSlots(base.minSlots(), status.NoLimit)
			moreDue = now
			interval = minProbeInterval

		case waiting > 0 && (collapsed || !now.Before(moreDue)):
			if l.tryMore(ctx, base) {
				interval = minProbeInterval
				fewerDue = now.Add(maxProbeInterval)
				break
			}
			if raised, _ := l.state(); raised > slots {
				interval = minProbeInterval
			}
			probedRate = base.rate
			moreDue = time.Now().Add(interval)
			fewerDue = now
			interval = min(2*interval, maxProbeInterval)

		case !now.Before(fewerDue):
			if !l.tryFewer(ctx, base) {
				fewerDue = time.Now().Add(maxProbeInterval)
			}
		}
	}
}

// tryMore doubles the slots until no sender waits. It returns false if it had to take a step back.
func (l *uplink) tryMore(ctx context.Context, base sample) bool {
	for {
		if _, waiting := l.counts(); waiting == 0 {
			return true
		}

		// The bottleneck stays in the status until the measurement disproves it.
		slots, bottleneck := l.state()
		l.setSlots(2*slots, bottleneck)
		more, ok := l.measure(ctx)

		// The link is idle between a cut and its retry, so any further sender would seem to gain.
		wasInterrupted := !l.lastCutAt().Equal(base.cutBefore)
		if !ok || wasInterrupted {
			l.setSlots(slots, bottleneck)
			return true
		}

		added := more.senders/base.senders - 1 // less than 1 if too few were waiting
		gains := more.rate >= base.rate*(1+minGain*added)
		tooSlow := l.limited() && more.rateOfEach() < min(timeLimitMargin*more.needed, (1-maxLoss)*base.rateOfEach())
		if !gains || tooSlow {
			l.reduce(ctx, slots, base.bottleneck, more)
			return false
		}

		l.setSlots(max(2*slots, more.minSlots()), status.NoLimit)
		base = more
	}
}

// tryFewer halves the senders, and reports whether the rate has allowed that.
func (l *uplink) tryFewer(ctx context.Context, base sample) bool {
	sending, _ := l.counts()
	fewer := max(sending/2, base.minSlots())
	if fewer >= sending || base.rate == 0 || l.limited() {
		return false
	}

	slots, bottleneck := l.state()
	l.reduce(ctx, fewer, bottleneck, base)
	less, ok := l.measure(ctx)
	if !ok || less.rate < base.rate*(1-maxLoss) {
		l.setSlots(slots, bottleneck)
		return false
	}

	l.setSlots(fewer, less.bottleneck)
	return true
}

// reduce lowers the slots, and waits until the senders that have lost theirs have emptied their
// sockets. Until then, a measurement would miss the part of the link that those use.
func (l *uplink) reduce(ctx context.Context, slots int, bottleneck status.Limit, before sample) {
	l.setSlots(slots, bottleneck)

	seconds := min(socketBytes*before.senders/before.rate, maxDrainTime.Seconds())
	select {
	case <-time.After(time.Duration(seconds * float64(time.Second))):
	case <-ctx.Done():
	}
}

// measure takes a sample. It returns false if the senders run out or ctx ends.
func (l *uplink) measure(ctx context.Context) (_ sample, ok bool) {
	ticker := time.NewTicker(sampleTick)
	defer ticker.Stop()
	tick := func() (sending int) {
		select {
		case <-ticker.C:
			sending, _ = l.counts()
		case <-ctx.Done():
		}
		return sending
	}

	// New senders first connect, and may hash their bodies. Then they fill their sockets at any rate.
	for at := time.Now(); l.starting(at) && ctx.Err() == nil; {
		tick()
	}
	tick()

	began, cutBefore := time.Now(), l.lastCutAt()
	sentBefore, readingBefore := l.sent.Load(), l.reading.add(0)

	for ticks, sum := 1, 0; ; ticks++ {
		sending := tick()
		if sending == 0 {
			return sample{}, false
		}
		sum += sending

		sent, took := l.sent.Load()-sentBefore, time.Since(began)
		enough := sent >= int64(sending+1)*sampleBytes
		overdue := took >= time.Duration(sending)*maxSampleTime
		if !enough && !overdue {
			continue
		}

		s := sample{rate: float64(sent) / took.Seconds(), senders: float64(sum) / float64(ticks), bottleneck: status.LimitLink}
		s.needed = l.neededRate()
		s.cutBefore = cutBefore
		reading := l.reading.add(0) - readingBefore
		if reading.Seconds() > s.senders*took.Seconds()/2 {
			s.bottleneck = status.LimitDiskOrCPU
		}
		return s, true
	}
}
