package hedge

import (
	"math"
	"slices"
	"sync"
	"time"
)

const (
	// samples is the number of recent GETs that determine the delay, and updateEvery is the number
	// of GETs after which the delay is computed again. No GET is repeated before the first update.
	samples     = 256
	updateEvery = 32
	// latePercentile is the share of recent GETs, in percent, that do not count as late.
	latePercentile = 97
	// minDelay keeps scheduling delays from counting as lateness on a very fast store.
	minDelay = 20 * time.Millisecond
	// cost is the number of GETs that pay for one repeated GET. The credit of burst repeated GETs
	// can be saved.
	cost  = 25
	burst = 8
)

// policy decides when a GET is repeated. Its zero value is ready for concurrent use.
type policy struct {
	mu       sync.Mutex
	recent   [samples]time.Duration // a ring of the times to the response
	observed int
	late     time.Duration // 0 before the first update
	credit   int           // in GETs
}

// delay returns the time after which a GET is late.
func (p *policy) delay() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.late == 0 {
		return math.MaxInt64
	}
	return p.late
}

// observe records how long a successful GET has waited for its response.
func (p *policy) observe(took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.recent[p.observed%samples] = took
	p.observed++
	p.credit = min(p.credit+1, burst*cost)
	if p.observed%updateEvery != 0 {
		return
	}
	sorted := slices.Sorted(slices.Values(p.recent[:min(p.observed, samples)]))
	median := sorted[len(sorted)/2]
	high := sorted[(len(sorted)-1)*latePercentile/100]
	p.late = max(high, median+median/4, minDelay)
}

// spend reports whether a GET may be repeated, and if so charges for it.
func (p *policy) spend() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.credit < cost {
		return false
	}
	p.credit -= cost
	return true
}
