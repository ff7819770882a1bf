package diskpace

import "time"

const (
	// blockSize is the smallest request and the smallest window. A cloud volume counts a smaller
	// request against its IOPS like one of this size.
	blockSize = 256 << 10
	// MaxRequest is the largest request. Callers align their write-backs with it.
	MaxRequest = 1 << 20
	maxWindow  = 8 << 20

	// targetLatency is about the longest that a request of the broker waits behind background work.
	// It must exceed the latency of an idle network disk, which could otherwise not be saturated.
	targetLatency = 20 * time.Millisecond
	// probeInterval is the time between two increases of the window beyond what is known to fit.
	probeInterval = 30 * time.Millisecond
	// cautiousFor is how long the window grows no faster than that after the broker has waited.
	cautiousFor = time.Second
	// saturatedFor is how long a disk counts as saturated after the window has shrunk.
	saturatedFor = 3 * time.Second
)

// window is the limit for the bytes in flight, with additive increase and multiplicative decrease.
type window struct {
	size          int64
	grown, shrunk time.Time
	brokerWaited  time.Time
}

// grow adapts the window to a request that has ended in time. inFlight includes the request, and is
// the value at its start.
func (w *window) grow(inFlight int64, latency time.Duration) {
	// If 1 MiB took 8 ms, for example, the disk is known to be good for a window of 2.5 MiB.
	larger := w.size + blockSize
	fitsTarget := larger*int64(latency) <= inFlight*int64(targetLatency)
	hasHeadroom := fitsTarget && time.Since(w.brokerWaited) >= cautiousFor

	// The latency may also be the network's and not a queue's, which only a larger window can show.
	isFull := inFlight+MaxRequest > w.size
	mayProbe := isFull && time.Since(w.grown) >= probeInterval
	if hasHeadroom || mayProbe {
		w.size = min(larger, maxWindow)
		w.grown = time.Now()
	}
}

// shrink halves the window after a wait of the given length, unless it has shrunk during that wait.
func (w *window) shrink(wait time.Duration) {
	if time.Since(w.shrunk) < wait {
		return
	}
	w.size = max(w.size/2/blockSize, 1) * blockSize
	w.shrunk = time.Now()
	w.grown = w.shrunk
}

func (w *window) isSaturated() bool { return time.Since(w.shrunk) < saturatedFor }

// isFast reports whether the disk has so much capacity left that the kernel may read ahead.
func (w *window) isFast() bool { return w.size >= maxWindow/2 }
