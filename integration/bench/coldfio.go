package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"
)

const (
	fioSegments = 32  // of 64 MiB
	fioReads    = 128 // of a round: half as many as there are chunks, so that nearly all of them are cold
)

// coldFioRows compares random reads of evicted segments by fio, without a pause between them, with as many GETs at once.
func coldFioRows(ctx context.Context, b bench) ([]row, error) {
	return b.withColdRun(ctx, "cold-fio", b.scaled(fioSegments), func(c *coldRun) (rows []row, err error) {
		for _, job := range []struct {
			latency     time.Duration
			size, depth int
		}{{0, 4 << 10, 1}, {0, randomRead, 1}, {0, randomRead, 16}, {0, randomRead, 64}, {scanLatency, randomRead, 16}} {
			c.link.Latency(job.latency)
			sides := []side{
				c.byFio("io_uring", true, job.size, job.depth), c.byFio("io_uring", false, job.size, job.depth), c.byFio("libaio", true, job.size, job.depth),
			}
			if job.latency == 0 { // without O_DIRECT libaio makes one read after the other, on every file system
				sides = append(sides, c.byFio("libaio", false, job.size, job.depth))
			}
			what := fmt.Sprintf("fio, cold random reads of %d KiB, iodepth %d, store at %v", job.size>>10, job.depth, job.latency)
			more, err := compareAll(ctx, b.rounds, what, "ms a read", append(sides, c.byGets(job.size, job.depth))...)
			if rows = append(rows, more...); err != nil {
				return rows, err
			}
		}
		return rows, nil
	})
}

// byFio has fio read at random. The result is the time of the job in milliseconds, divided by its reads.
func (c *coldRun) byFio(engine string, direct bool, size, depth int) side {
	name, flag, goal := engine+" buffered", "--direct=0", "at most 1"
	if direct {
		name, flag = engine+" direct", "--direct=1"
	}
	if depth == 1 {
		goal = "at most 2"
	}
	return side{name: name, goal: goal, run: func(ctx context.Context) (float64, error) {
		rate, err := fio(ctx, strings.Join(c.paths, ":"), "randread", fmt.Sprint(size), len(c.paths)*segmentBytes>>20, "--readonly", "--randrepeat=0",
			"--ioengine="+engine, flag, fmt.Sprint("--iodepth=", depth), fmt.Sprint("--io_size=", fioReads*size))
		return float64(size) / (1 << 20) / rate * 1000, errors.Join(err, dropChunks(ctx, c.v.d), dropLogs(c.v.source))
	}}
}

// byGets is byFio for GETs by hand.
func (c *coldRun) byGets(size, depth int) side {
	return side{name: "raw GETs", run: func(ctx context.Context) (float64, error) {
		errs := make([]error, depth)
		var all sync.WaitGroup
		began := time.Now()
		for i := range depth {
			all.Go(func() {
				p := make([]byte, size)
				for n := 0; n < fioReads/depth && errs[i] == nil; n++ {
					errs[i] = c.get(ctx, c.keys[rand.IntN(len(c.keys))], int64(rand.IntN(segmentBytes/size)*size), p)
				}
			})
		}
		all.Wait()
		return milliseconds(time.Since(began)) / fioReads, errors.Join(errs...)
	}}
}
