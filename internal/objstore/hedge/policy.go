package hedge

import (
	"slices"
	"sync"
	"time"
)

const (
	// samples is the number of recent GETs that determine the timeouts, and updateEvery is the number
	// of GETs after which they are computed again. firstTimeout applies before the first update.
	samples      = 256
	updateEvery  = 32
	firstTimeout = 300 * time.Millisecond
	// latePercentile is the share of recent GETs, in percent, that do not count as late.
	latePercentile = 97
	// minDelay keeps scheduling delays from counting as lateness on a very fast store.
	minDelay = 20 * time.Millisecond

	// A body has stalled after gapFactor times the longest gap that gapPercentile percent of the recent
	// bodies have stayed within. minStall exceeds TCP's shortest retransmission timeout.
	gapPercentile = 90
	gapFactor     = 3
	minStall      = 250 * time.Millisecond

	// cost is the number of GETs that pay for one repeated GET. The credit of burst repeated GETs
	// can be saved.
	cost  = 25
	burst = 8
)

// need is how many repeated GETs the credit must still cover after one has been charged. Slightly late
// GETs can use up the whole income, so they leave a reserve for those that would wait for seconds.
type need int

const (
	urgent   need = 0
	ordinary need = burst / 2
)

// policy decides when a GET is repeated or resumed. It is safe for concurrent use.
type policy struct {
	mu        sync.Mutex // guards the following fields
	latencies history    // the times to the response
	gaps      history    // the longest wait within each body
	late      time.Duration
	stall     time.Duration
	credit    int // in GETs
}

// newPolicy returns a policy that has only the reserve of its credit.
func newPolicy() *policy {
	return &policy{late: firstTimeout, stall: firstTimeout, credit: int(ordinary) * cost}
}

// delay returns the time after which a GET is late.
func (p *policy) delay() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.late
}

// stallTimeout returns the time without a byte after which a body is resumed. The replacement must
// have a chance to respond sooner than the stall has lasted.
func (p *policy) stallTimeout() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(p.stall, p.late)
}

// observe records how long a successful GET has waited for its response.
func (p *policy) observe(took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.credit = min(p.credit+1, burst*cost)
	if sorted := p.latencies.add(took); sorted != nil {
		median := sorted[len(sorted)/2]
		p.late = max(percentile(sorted, latePercentile), median+median/4, minDelay)
	}
}

// observeGap records the longest wait for the bytes of one body.
func (p *policy) observeGap(gap time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if sorted := p.gaps.add(gap); sorted != nil {
		p.stall = max(gapFactor*percentile(sorted, gapPercentile), minStall)
	}
}

// spend reports whether a GET may be repeated, and if so charges for it.
func (p *policy) spend(n need) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.credit < cost*(1+int(n)) {
		return false
	}
	p.credit -= cost
	return true
}

// history is a ring of the latest durations.
type history struct {
	recent [samples]time.Duration
	count  int
}

// add records d. It returns the sorted durations if an update is due, and otherwise nil.
func (h *history) add(d time.Duration) []time.Duration {
	h.recent[h.count%samples] = d
	h.count++
	if h.count%updateEvery != 0 {
		return nil
	}
	return slices.Sorted(slices.Values(h.recent[:min(h.count, samples)]))
}

func percentile(sorted []time.Duration, percent int) time.Duration {
	return sorted[(len(sorted)-1)*percent/100]
}
