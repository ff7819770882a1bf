package sched

import (
	"math"
	"sync"
	"time"
)

const (
	// minRequests is the number of parallel bulk downloads on a saturated link. Each level doubles it.
	minRequests = 3
	levels      = 8
	// sampleTime is the shortest measurement of the throughput.
	sampleTime = 50 * time.Millisecond
	// sampleBytes is the least that each response contributes to a measurement, on average.
	sampleBytes = 128 << 10
	// recheckInterval is the time of downloading after which the neighboring levels are measured again.
	recheckInterval = 15 * time.Second
	// smoothing is the number of fetches over which the speed of a request forgets about two thirds.
	smoothing = 8
	// LongestSample limits the times that are recorded for a fetch, so that an outage is soon forgotten.
	LongestSample = 2 * time.Second
	// slowestMemory is the number of fetches over which the slowest one is forgotten by two thirds.
	slowestMemory = 256
	// slowestCovered is about the time of a fetch that has stalled and was resumed. Read-ahead does not
	// grow for slower ones.
	slowestCovered = 500 * time.Millisecond
	// windowMargin is how much more is read ahead than a steady reader and a steady store need.
	windowMargin = 1.5
)

// Link finds out how many parallel downloads the connection to the store rewards. It measures the total
// throughput at each level of concurrency, and allows the next level for as long as the throughput
// rises. For example, with 30 MiB/s for each request and 200 MiB/s for the whole link:
//
//	requests   3    6    12
//	MiB/s      90   180  200
//
// The limit settles at 6, because 12 requests would mostly take bandwidth from waiting readers. The
// speed of one request alone says nothing about that.
//
// A Link is safe for concurrent use.
type Link struct {
	mu        sync.Mutex // guards the following fields; a leaf lock
	receiving int        // responses that have begun and not ended
	updated   time.Time  // the end of the time that current accounts for
	current   sample
	scores    [levels]float64 // of the completed samples; 0 if unknown
	limit     int             // the level that bulk downloads may use
	unchecked time.Duration   // the time of downloading since the last recheck
	holdUntil time.Time       // until when a recheck waits for the requests to fall to the limit

	// These are moving averages for the fetch of one chunk, in seconds.
	latency, transfer float64
	measured          bool
	slowest           float64 // the duration of the slowest recent fetch, in seconds
}

// sample is what has arrived in some time of downloading.
type sample struct {
	bytes       int64
	elapsed     time.Duration
	requestTime time.Duration // the sum over all responses
}

// requests returns the mean number of responses.
func (s sample) requests() float64 { return s.requestTime.Seconds() / s.elapsed.Seconds() }

// isComplete reports whether s is so long that the timing of single reads does not matter.
func (s sample) isComplete() bool {
	return s.elapsed >= sampleTime && float64(s.bytes) >= sampleBytes*s.requests()
}

// score returns the throughput with a penalty for concurrency. Twice the requests have a higher score
// if they deliver at least 26 % more.
func (s sample) score() float64 {
	return float64(s.bytes) / s.elapsed.Seconds() / math.Cbrt(s.requests())
}

// level returns the level whose number of requests is nearest to that of s.
func (s sample) level() int {
	level := int(math.Round(math.Log2(s.requests() / minRequests)))
	return min(max(level, 0), levels-1)
}

// AddResponses records that a response has begun (1) or ended (-1).
func (l *Link) AddResponses(n int, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.accountTime(now)
	l.receiving += n
}

// accountTime adds the time since its last call to the current sample. The caller holds l.mu.
func (l *Link) accountTime(now time.Time) {
	if now.Before(l.updated) { // a concurrent caller has read the clock later, and got the lock first
		return
	}
	if l.receiving > 0 {
		elapsed := now.Sub(l.updated)
		s := &l.current
		s.elapsed += elapsed
		s.requestTime += elapsed * time.Duration(l.receiving)
		l.unchecked += elapsed
	}
	l.updated = now
}

// Received records n bytes of a response, and reports whether the limit has risen.
func (l *Link) Received(n int, now time.Time) (raised bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.accountTime(now)
	s := &l.current
	s.bytes += int64(n)
	if !s.isComplete() {
		return false
	}
	level, score := s.level(), s.score()
	*s = sample{}
	if previous := l.scores[level]; previous > 0 {
		score = (score + previous) / 2
	}
	if l.unchecked >= recheckInterval {
		l.recheck(level)
	}
	l.scores[level] = score
	before := l.limit
	l.adjust(level)
	return l.limit > before
}

// recheck forgets all scores, because the link may have changed. It lowers the limit until the running
// downloads have ended, so that the level below is measured too. The caller holds l.mu.
func (l *Link) recheck(level int) {
	clear(l.scores[:])
	l.unchecked = 0
	l.limit = min(l.limit, max(level-1, 0))
	l.holdUntil = l.updated.Add(recheckInterval / 3)
}

// adjust moves the limit after a new score for a level. The caller holds l.mu.
func (l *Link) adjust(level int) {
	below, above := max(level-1, 0), min(level+1, levels-1)
	noGain := below != level && l.scores[level] <= l.scores[below]
	noFurtherGain := l.scores[above] > 0 && l.scores[above] <= l.scores[level]
	mayNeedFewer := noFurtherGain && l.scores[below] == 0
	// Waiting readers and fetch rounds can exceed the limit by far, which alone shows no gain.
	isEvidence := level <= l.limit+1 || l.scores[below] > 0
	isHeld := level > l.limit && l.updated.Before(l.holdUntil)
	switch {
	case noGain || mayNeedFewer:
		l.limit = min(l.limit, below)
	case noFurtherGain:
		l.limit = level
	case isEvidence && !isHeld:
		l.limit = max(l.limit, above)
	}
}

// Fetched records the duration of a fetch of the given number of chunks.
func (l *Link) Fetched(latency, transfer time.Duration, chunks float64) {
	if chunks < 0.5 { // smaller fetches do not show the bandwidth
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	weight := 1.0
	if l.measured {
		weight /= smoothing
	}
	l.latency += weight * (min(latency, LongestSample).Seconds() - l.latency)
	l.transfer += weight * (min(transfer, LongestSample).Seconds()/chunks - l.transfer)
	l.measured = true
	l.slowest = max(l.slowest*(1-1.0/slowestMemory), min(latency+transfer, slowestCovered).Seconds())
}

// ChunksPerFetch returns how many chunks a reader that needs perChunk for each would consume during
// a slow fetch of one chunk. The result is infinite if it is unknown.
func (l *Link) ChunksPerFetch(perChunk time.Duration) float64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.measured || perChunk <= 0 {
		return math.Inf(1)
	}
	return max(windowMargin*(l.latency+l.transfer), l.slowest) / perChunk.Seconds()
}

// ChunksInFlight returns how many chunks bulk downloads may request at a time. Requests that wait for
// their response use no bandwidth, so their expected number is added to the limit.
func (l *Link) ChunksInFlight() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	receiving := int64(minRequests) << l.limit
	waiting := float64(receiving) * l.latency / max(l.transfer, time.Millisecond.Seconds())
	return receiving + int64(math.Round(waiting))
}
