package hedge

import (
	"slices"
	"sync"
	"time"
)

const (
	// crawlFactor is how many times as fast its peers must be for a transfer to be slow. A store's
	// healthy requests differ by a factor of about three.
	crawlFactor = 10
	// slowWindows is the number of consecutive slow windows that make a crawl. One may be a pause.
	slowWindows = 2
	// maxReplacements bounds the waste for an object that is slow on every connection.
	maxReplacements = 3
	// trialWindows is how long an idle replacement can keep other transfers from being replaced.
	trialWindows = 20

	maxPeers = 32 // of each class
	// minPeerBytes is the size below which a transfer measures only latency and buffers.
	minPeerBytes = 256 << 10
	// minLargePut is the size from which latency is a small part of a PUT's time.
	minLargePut = 8 << 20
)

// A class says what has limited a peer's rate. The fastest class sets the usual rate, so that many
// packs or a busy disk do not hide a crawl.
type class int

const (
	networkBound class = iota
	latencyBound
	sourceBound
	classes
)

// peers finds the transfers that crawl beside the other current and recent ones of their direction.
//
// A transfer is judged only by the time that it waits for the network, so a slow consumer or source
// does not count against it. As a peer, it is measured by all of its time, because buffers would
// otherwise make it seem faster than any connection is.
type peers struct {
	window   time.Duration // the waiting time over which a transfer is judged
	minLarge int64         // smaller transfers are latencyBound

	mu       sync.Mutex           // guards the fields below
	recent   [classes][]*transfer // those that have a rate, oldest first
	slow     int                  // the number of transfers whose last window was slow
	trial    *transfer            // a replacement whose speed is not known yet; may be nil
	trialEnd time.Time
}

// transfer measures the body of one request. Its methods must not be called concurrently.
type transfer struct {
	peers        *peers
	replacements int // the number of earlier requests for the same bytes that have crawled
	began        time.Time
	bytes        int64
	reading      time.Duration // spent in the source of a PUT
	class        class         // as a peer
	rate         float64       // as a peer, in bytes per second; guarded by peers.mu

	windowBegan time.Time
	windowBytes int64
	waited      time.Duration // in the window
	slowWindows int
	lost        time.Duration // in those windows
}

func (p *peers) begin() *transfer {
	now := time.Now()
	return &transfer{peers: p, began: now, windowBegan: now}
}

// advance records that n bytes have waited for the network. If the request is to be replaced, advance
// ends the transfer, and returns that of the replacement. rest is the number of bytes that are left,
// and repeated is the number that a replacement would transfer again.
func (t *transfer) advance(n int64, waited time.Duration, rest, repeated int64) (replacement *transfer) {
	p := t.peers
	t.bytes += n
	t.windowBytes += n
	t.waited += waited
	if t.waited < p.window {
		return nil
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	rate, usual := t.endWindow()
	if t.slowWindows < slowWindows {
		return nil
	}
	if p.trial == t {
		p.endTrial()
		return nil
	}

	// A replacement must cost less than the crawl has, and less than the rest of it would.
	cost := p.window.Seconds() + float64(repeated)/usual
	pays := cost < t.lost.Seconds() && cost < float64(rest)/rate
	sharesLink := 2*float64(p.slow)*rate >= usual // together, the slow ones are about as fast as one was
	awaitsTrial := p.trial != nil && time.Now().Before(p.trialEnd)
	if !pays || sharesLink || awaitsTrial || t.replacements == maxReplacements {
		return nil
	}

	t.endSlowness()
	p.trial = p.begin()
	p.trial.replacements = t.replacements + 1
	p.trialEnd = time.Now().Add(trialWindows * p.window)
	return p.trial
}

// endWindow returns the rate of the window, and that of the peers. The caller holds peers.mu.
func (t *transfer) endWindow() (rate, usual float64) {
	p := t.peers
	rate = float64(t.windowBytes) / t.waited.Seconds()
	for c := range classes {
		usual = max(usual, p.medianWithout(t, c))
	}
	fillsBuffers := t.windowBytes == t.bytes

	switch {
	case rate*crawlFactor < usual:
		if t.slowWindows == 0 {
			p.slow++
		}
		t.slowWindows++
		t.lost += t.waited
	case !fillsBuffers:
		t.endSlowness()
		t.publish(t.windowBytes, t.windowBegan)
	}

	t.windowBegan, t.windowBytes, t.waited = time.Now(), 0, 0
	return rate, usual
}

// end records that the request is over. complete is set if all of its bytes have arrived.
func (t *transfer) end(complete bool) {
	p := t.peers
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.trial == t {
		p.endTrial()
	}
	t.endSlowness()
	if complete && t.bytes >= minPeerBytes {
		t.publish(t.bytes, t.began)
	}
}

// endSlowness forgets the slow windows. The caller holds peers.mu.
func (t *transfer) endSlowness() {
	if t.slowWindows > 0 {
		t.peers.slow--
	}
	t.slowWindows, t.lost = 0, 0
}

// publish makes a transfer that is not slow a peer of the others. The caller holds peers.mu.
func (t *transfer) publish(bytes int64, since time.Time) {
	p := t.peers
	if p.trial == t {
		p.endTrial()
	}

	t.rate = float64(bytes) / max(time.Since(since), time.Millisecond).Seconds()
	if now := t.classify(); now != t.class {
		p.recent[t.class] = slices.DeleteFunc(p.recent[t.class], func(peer *transfer) bool { return peer == t })
		t.class = now
	}
	if recent := p.recent[t.class]; !slices.Contains(recent, t) {
		p.recent[t.class] = append(recent[max(len(recent)+1-maxPeers, 0):], t)
	}
}

func (t *transfer) classify() class {
	switch {
	case t.bytes < t.peers.minLarge:
		return latencyBound
	case t.reading > time.Since(t.began)/2:
		return sourceBound
	}
	return networkBound
}

// endTrial judges a replacement. If that is slow too, the link has become thin, and nothing is
// replaced until other transfers are fast again. The caller holds p.mu.
func (p *peers) endTrial() {
	if p.trial.slowWindows > 0 {
		clear(p.recent[:])
	}
	p.trial = nil
}

// medianWithout returns the rate of a transfer's peers in a class, or 0. The caller holds p.mu.
func (p *peers) medianWithout(t *transfer, c class) float64 {
	var rates []float64
	for _, peer := range p.recent[c] {
		if peer != t {
			rates = append(rates, peer.rate)
		}
	}
	if len(rates) == 0 {
		return 0
	}

	slices.Sort(rates)
	return rates[len(rates)/2]
}
