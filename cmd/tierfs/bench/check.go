package bench

import (
	"fmt"
	"slices"
)

// check returns why a sample does not measure reads from the source, or "" if it does.
func check(j job, location ReadLocation, s sample) string {
	d := s.daemon
	reads := s.latencies.count()
	switch location {
	case Raw:
		return ""
	case Cold:
		if !fetchedAll(j, s) {
			return fmt.Sprintf("not cold: %d reads of %s caused only %d GETs of %s", reads, bytesText(s.bytes), d.gets, bytesText(d.received))
		}
		// A read is widened to whole batches. More bytes than that are a chunk fill or read-ahead,
		// whose GETs could make up for reads that hit the cache.
		if j.random() && d.received > s.bytes+reads*2*batchSize {
			return fmt.Sprintf("not cold: tierfs prefetched, %s for reads of %s", bytesText(d.received), bytesText(s.bytes))
		}
		return ""
	}
	switch {
	case fetchedAny(s):
		return fmt.Sprintf("not %s: the reads caused %d GETs of %s", location, d.gets, bytesText(d.received))
	case location == Cached && d.hits == 0:
		return "not cached: no read reached the chunk cache"
	case location == Local && d.hits > 0:
		return "not local: the reads came from the chunk cache"
	}
	return ""
}

// slowerThanCold reports whether reads from the scratch disk were slower than the same job's cold reads. That
// alone fails no check, because a cloud disk can be slower than the store.
func slowerThanCold(r Result, all []Result) bool {
	return (r.Location == Cached || r.Location == Local) && slices.ContainsFunc(all, func(cold Result) bool {
		return cold.Job == r.Job && cold.Location == Cold && cold.MBPerSec > r.MBPerSec
	})
}

// fetchedAny reports whether the daemon fetched segment data. Its periodic ownership check reads
// far less than a batch.
func fetchedAny(s sample) bool { return s.daemon.misses > 0 || s.daemon.received >= batchSize }

// fetchedAll reports whether the daemon fetched every byte that was read, and for random reads
// whether it sent a GET for each.
func fetchedAll(j job, s sample) bool {
	return s.daemon.received >= s.bytes && (!j.random() || s.daemon.gets >= s.latencies.count())
}

// fromMemory reports whether less than half of the bytes came from a block device.
func fromMemory(location ReadLocation, s sample) bool {
	return (location == Cached || location == Local) && s.daemon.diskBytes < s.bytes/2
}
