package diskpacer

import "time"

const (
	// blockSize is the unit in which files are loaded. A cloud volume counts a smaller request against
	// its IOPS like one of this size, and so does the window.
	blockSize = 256 << 10
	// MinRequest is the smallest window, and the smallest part into which it divides a transfer. With
	// less, a spindle would spend its time on seeks.
	MinRequest = 1 << 20
	// MaxRequest is the largest request. Only a caller that offers this much at a time can use a
	// distant disk on its own.
	MaxRequest = 8 << 20
	maxWindow  = 4 * MaxRequest

	// These bound the delay that background work may add to the disk's own latency; see allowedDelay.
	cautiousDelay = 5 * time.Millisecond
	relaxedDelay  = 20 * time.Millisecond
	longestDelay  = 100 * time.Millisecond
	// keepUpDelay replaces them while background work is slower than keepUpFactor times the ingest.
	// One times the ingest keeps up, and the rest makes a backlog shrink.
	keepUpDelay  = 250 * time.Millisecond
	keepUpFactor = 1.5
	aheadFactor  = 2.5
)

// window is the limit for the bytes in flight. Its methods read no clock.
type window int64

// A sample describes a finished request, and the disk at that time.
type sample struct {
	inFlight int64 // at the request's start, including the request
	latency  time.Duration
	base     time.Duration // the disk's own latency
	ingest   float64       // bytes per second
	cautious bool          // the broker has recently waited for the disk
}

// allowedDelay returns how much longer than the disk's own latency a request may take. A distant disk
// needs a queue in proportion to its latency in order to stay busy, and its broker hardly notices.
func (s sample) allowedDelay() time.Duration {
	// A short queue costs throughput, which the work can spare only if it is well ahead of the broker.
	isAhead := float64(s.inFlight) >= aheadFactor*s.ingest*s.latency.Seconds()
	if s.cautious && isAhead {
		return min(max(s.base, cautiousDelay), longestDelay)
	}
	return min(max(2*s.base, relaxedDelay), longestDelay)
}

// fitting returns the bytes in flight that would have taken the given delay. If 2 MiB took 40 ms, for
// example, and the disk's own latency is 10 ms, then 1.5 MiB fit into a delay of 20 ms.
func (s sample) fitting(delay time.Duration) int64 {
	return int64(float64(s.inFlight) * float64(s.base+delay) / float64(max(s.latency, 1)))
}

// isQueued reports whether the request has used a good part of the allowed delay.
func (s sample) isQueued() bool { return s.latency > s.base+s.allowedDelay()/2 }

// adapt moves the window halfway to the size that a sample suggests.
func (w *window) adapt(s sample) {
	keepingUp := int64(keepUpFactor * s.ingest * s.latency.Seconds())
	suggested := max(s.fitting(s.allowedDelay()), min(keepingUp, s.fitting(keepUpDelay)))

	// A request that was in time says nothing against a window that it has not filled. It also says
	// little about a much larger one, because a volume saves up some of its unused budget.
	size := int64(*w)
	if suggested >= s.inFlight {
		suggested = max(size, min(suggested, 3*s.inFlight))
	} else {
		suggested = min(size, suggested)
	}
	*w = window(min(max((size+suggested)/2, MinRequest), maxWindow))
}

// requestSize returns how many bytes the next request may have. A window that is shared has room for
// two requests, so that the disk has work while a response travels. More would only add seeks.
func (w window) requestSize(inFlight int64, shared bool) int64 {
	size := int64(w)
	if shared && size >= 2*MinRequest {
		size /= 2
	}
	size = max(min(size, int64(w)-inFlight), MinRequest)
	return min(size-size%blockSize, MaxRequest)
}
