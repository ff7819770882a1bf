package bench

import (
	"maps"
	"slices"
	"time"
)

// histogram counts reads by their latency.
type histogram map[time.Duration]int64

func (h histogram) count() (n int64) {
	for _, count := range h {
		n += count
	}
	return n
}

// percentile returns the lowest latency that percent of the reads do not exceed.
func (h histogram) percentile(percent int64) time.Duration {
	rank := (h.count()*percent + 99) / 100
	for _, latency := range slices.Sorted(maps.Keys(h)) {
		rank -= h[latency]
		if rank <= 0 {
			return latency
		}
	}
	return 0
}

// sample is the measurement of one or more passes of a job.
type sample struct {
	bytes     int64
	elapsed   time.Duration
	latencies histogram
	daemon    counters // what the daemon did meanwhile
}

func (s *sample) add(pass sample) {
	s.bytes += pass.bytes
	s.elapsed += pass.elapsed
	s.daemon = s.daemon.plus(pass.daemon, 1)
	if s.latencies == nil {
		s.latencies = histogram{}
	}
	for latency, count := range pass.latencies {
		s.latencies[latency] += count
	}
}

// counters are totals of the daemon, or the difference between two such totals.
type counters struct {
	gets, received int64 // from the store
	hits, misses   int64 // of the chunk cache
	diskBytes      int64 // read from a block device, not from the page cache
	cpu            cpuTimes
}

// plus returns c plus sign times d.
func (c counters) plus(d counters, sign int64) counters {
	return counters{
		gets: c.gets + sign*d.gets, received: c.received + sign*d.received,
		hits: c.hits + sign*d.hits, misses: c.misses + sign*d.misses,
		diskBytes: c.diskBytes + sign*d.diskBytes, cpu: c.cpu.plus(d.cpu, float64(sign)),
	}
}
