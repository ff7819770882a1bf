package diskpacer

import (
	"math"
	"slices"
	"time"
)

const (
	// probeInterval is the time between two probes. Each leaves the disk idle for about twice its
	// latency.
	probeInterval = 2 * time.Second
	// keptProbes is how many probes a baseline remembers.
	keptProbes = 12
)

// A baseline estimates the disk's own latency in one direction, from probes. A probe is an ordinary
// request that the pacer shortens to one block and runs alone, so that its latency includes little
// transfer time, and no queue of other background work.
type baseline struct {
	latencies []time.Duration // of the latest probes, the oldest first
	probed    time.Time
	latency   time.Duration // the estimate; 0 before the first probe
}

func (b *baseline) isDue(now time.Time) bool { return now.Sub(b.probed) >= probeInterval }

// add records a probe. The estimate is the lower quartile, because many probes wait behind the broker.
// The minimum would trust a single request that a cache has served.
func (b *baseline) add(now time.Time, latency time.Duration) {
	b.probed = now
	b.latencies = append(b.latencies, latency)
	if len(b.latencies) > keptProbes {
		b.latencies = b.latencies[1:]
	}

	sorted := slices.Sorted(slices.Values(b.latencies))
	b.latency = sorted[(len(sorted)-1)/4]
}

// An average is an exponentially weighted average over time.
type average struct {
	horizon time.Duration // the time constant
	value   float64
	updated time.Time
}

// advance records that the averaged quantity has had the value v since the last call.
func (a *average) advance(now time.Time, v float64) {
	kept := math.Exp(-float64(now.Sub(a.updated)) / float64(a.horizon))
	a.value = kept*a.value + (1-kept)*v
	a.updated = now
}
