package bench

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"
)

const (
	scanJob              = "sequential scan"
	smallRead, largeRead = 4 << 10, 1 << 20
	// warmDivisor is how much shorter cached and local random jobs run: they need less time for
	// as many reads.
	warmDivisor = 5
	// countTimeout limits the wait for the daemon to count a GET, which it does after the read has
	// been answered.
	countTimeout = 10 * time.Second
)

// job is an access pattern.
type job struct {
	name   string
	size   int64 // of a read
	depth  int   // 0 for the scan
	passes int   // the most passes over cold data
}

func (j job) random() bool { return j.depth > 0 }

// download returns the most bytes that the cold passes fetch.
func (j job) download(d dataset) int64 {
	if !j.random() {
		return d.size()
	}
	return int64(j.passes*d.coldReads()) * max(j.size, batchSize)
}

// jobsFor returns the jobs in the order of the report. The scan is first.
func jobsFor(depths []int) []job {
	jobs := []job{{name: scanJob, size: largeRead, passes: 1}}
	kinds := []job{{name: "4 KiB", size: smallRead, passes: 8}, {name: "1 MiB", size: largeRead, passes: 2}}
	for _, kind := range kinds {
		for _, depth := range slices.Compact(slices.Sorted(slices.Values(depths))) {
			jobs = append(jobs, job{fmt.Sprintf("random %s, depth %d", kind.name, depth), kind.size, depth, kind.passes})
		}
	}
	return jobs
}

// measureAll measures each job with each source. The cold scan is the last cold job, because it
// loads some of the chunks that the cached jobs need.
func (r *run) measureAll(ctx context.Context) error {
	done := 0
	total := len(r.jobs) * len(readLocations())
	for _, phase := range [][]ReadLocation{{Cold, Raw}, {Cached, Local}} {
		if phase[0] == Cached { // most of a long scan bypasses the cache
			r.progress("filling the chunk cache")
			if err := r.volume.warmChunks(ctx); err != nil {
				return fmt.Errorf("fill the chunk cache: %w", err)
			}
		}
		for _, j := range slices.Concat(r.jobs[1:], r.jobs[:1]) {
			for _, location := range phase {
				done++
				r.progress(fmt.Sprintf("%d/%d %s: %s", done, total, j.name, location))
				s, err := r.measure(ctx, j, location)
				if err != nil {
					return fmt.Errorf("%s, %s: %w", j.name, location, err)
				}
				r.addResult(j, location, s)
			}
		}
	}
	return nil
}

// measure runs passes of a job until its passes or its time are used up.
func (r *run) measure(ctx context.Context, j job, location ReadLocation) (total sample, err error) {
	passes := j.passes
	limit := r.options.Runtime
	if location == Cached || location == Local {
		passes = 1
		limit = limit / warmDivisor
	}
	for began, left := time.Now(), limit; passes > 0 && left > limit/10; left = limit - time.Since(began) {
		var s sample
		for s.bytes == 0 { // a pass that could not be measured is repeated
			if location == Raw {
				s, err = r.rawPass(ctx, j, left)
			} else {
				s, err = r.fioPass(ctx, j, location, left)
			}
			if err != nil {
				return total, err
			}
		}
		total.add(s)
		passes--
	}
	return total, nil
}

// fioPass empties the caches that the source must not use, and runs fio once. The sample is empty
// if fio read nothing within the limit, or if the daemon's daily counters were reset meanwhile.
func (r *run) fioPass(ctx context.Context, j job, location ReadLocation, limit time.Duration) (sample, error) {
	partition, file := tieredPartition, "random.fio"
	switch {
	case !j.random():
		file = "scan.fio"
	case location == Cold:
		file = "random-cold.fio"
	}
	if location == Local {
		partition = localPartition
	}
	if err := r.dropCaches(ctx, location, partition); err != nil {
		return sample{}, err
	}
	before, since, err := r.volume.counters(ctx)
	if err != nil {
		return sample{}, err
	}
	s, err := r.fio(ctx, file, partition,
		fmt.Sprint("BS=", j.size), fmt.Sprint("DEPTH=", j.depth),
		fmt.Sprintf("RUNTIME=%dms", max(limit.Milliseconds(), 1)),
		fmt.Sprint("GAP=", r.data.stride-zoneSize), fmt.Sprint("READS=", r.data.coldReads()))
	if err != nil {
		return sample{}, err
	}
	deadline := time.Now().Add(countTimeout)
	err = poll(ctx, func() (bool, error) {
		after, sinceNow, err := r.volume.counters(ctx)
		s.daemon = after.plus(before, -1)
		if !sinceNow.Equal(since) {
			s = sample{}
		}
		return location != Cold || fetchedAll(j, s) || time.Now().After(deadline), err
	})
	return s, err
}

// dropCaches empties the page cache of the mount, and the cache below it that would hide the source.
func (r *run) dropCaches(ctx context.Context, location ReadLocation, partition string) error {
	if err := dropPages(filepath.Join(r.settings.Mount.Mountpoint, partition)); err != nil {
		return err
	}
	switch location {
	case Cached:
		return dropPages(r.settings.Cache.Path)
	case Local:
		return dropPages(filepath.Join(r.settings.Mount.Source, partition))
	}
	return r.volume.dropChunks(ctx)
}

// poll calls done until it returns true or an error.
func poll(ctx context.Context, done func() (bool, error)) error {
	for tick := time.Tick(20 * time.Millisecond); ; {
		if is, err := done(); is || err != nil {
			return err
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
