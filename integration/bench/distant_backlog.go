package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/integration/internal/loopdisk"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

const (
	backlogTime = 10 * time.Second // the longest measurement
	// laggingRate is what a lagging consumer wants, in MiB/s.
	laggingRate = 20
)

// A backlogCase is a disk, and what the broker does while a backlog uploads.
type backlogCase struct {
	name, goal      string
	limits          loopdisk.Limits
	syncs, consumer bool
}

// backlogRates are in MiB/s.
type backlogRates struct{ uploaded, consumed float64 }

// distantBacklogRows compares the rate of a backlog with that of a tierfs without a pacer.
func distantBacklogRows(ctx context.Context, b bench) (rows []row, _ error) {
	versions, err := b.versions(ctx)
	if err != nil {
		return nil, err
	}

	for _, c := range []backlogCase{
		{name: "25 ms of latency", goal: "at least 0.85", limits: withLatency(25 * time.Millisecond)},
		{name: "10 ms seeks", goal: "at least 0.85", limits: withSeeks()},
		{name: "10 ms of latency and small fsyncs", goal: "at least 0.6", limits: withLatency(10 * time.Millisecond), syncs: true},
		{name: "10 ms seeks and a lagging consumer", goal: "at least 0.6", limits: withSeeks(), consumer: true},
	} {
		rates := make([]backlogRates, len(versions))
		for i, v := range versions {
			err := v.onDiskVolume(ctx, cloudSize, func(d diskVolume) (err error) {
				rates[i], err = c.measure(ctx, v.bench, d)
				return err
			})
			if err != nil {
				return nil, err
			}
			v.progress(c.name, rates[i])
		}

		what := "A backlog's rate, " + c.name
		got, last, control := rates[0], rates[1], rates[2]
		rows = append(rows,
			ratioRow(what, "MiB/s", c.goal, "tierfs", got.uploaded, unpaced, control.uploaded),
			ratioRow(what, "MiB/s", "", lastRelease, last.uploaded, unpaced, control.uploaded),
		)
		if c.consumer {
			rows = append(rows, ratioRow("The consumer's rate", "MiB/s", "at least 0.95", "tierfs", got.consumed, "wanted", laggingRate))
		}
	}
	return rows, nil
}

func (c backlogCase) measure(ctx context.Context, b bench, d diskVolume) (backlogRates, error) {
	const segments, batches = 8, piece / 2 // of 32 MiB
	for _, partition := range []string{"big-0", "big-1", "big-2", "big-3"} {
		if _, err := d.fill(partition, segments, 1, batches); err != nil {
			return backlogRates{}, err
		}
	}
	var lagging []string
	if c.consumer {
		var err error
		if lagging, err = d.fill("local-0", 1, 5, piece); err != nil {
			return backlogRates{}, err
		}
	}

	if err := joined(rig.DropPages(d.backingDir), d.disk.Limit(c.limits)); err != nil {
		return backlogRates{}, err
	}
	if err := d.mount(ctx, b, sinkStore(d.sink.URL), `layout = "kafka"`, keepLocal+localTopics); err != nil {
		return backlogRates{}, err
	}

	brokerCtx, stop := context.WithCancel(ctx)
	defer stop()
	var broker errgroup.Group
	var consumed atomic.Int64
	if c.syncs {
		broker.Go(func() error { return syncOften(brokerCtx, filepath.Join(d.backingDir, "small")) })
	}
	if c.consumer {
		broker.Go(func() error { return consumePaced(brokerCtx, filepath.Join(d.backingDir, lagging[0]), &consumed) })
	}

	began := time.Now()
	const mostOfIt = 4 * segments * (32 << 20) * 9 / 10 // the last uploads run alone
	err := until(ctx, 10*time.Millisecond, func() (bool, error) {
		return d.sink.discarded.Load() >= mostOfIt || time.Since(began) >= backlogTime, nil
	})
	seconds := time.Since(began).Seconds()
	rates := backlogRates{float64(d.sink.discarded.Load()>>20) / seconds, float64(consumed.Load()>>20) / seconds}
	stop()
	return rates, errors.Join(err, broker.Wait())
}

// syncOften appends to a file and syncs it ten times a second, as KRaft does, until ctx ends.
func syncOften(ctx context.Context, path string) (err error) {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer func() { err = joined(err, f.Close()) }()

	for due := time.Now(); pause(ctx, time.Until(due)) == nil; due = due.Add(100 * time.Millisecond) {
		_, err := f.WriteString("a small record\n")
		if err := joined(err, f.Sync()); err != nil {
			return err
		}
	}
	return nil
}

// consumePaced reads a file at laggingRate until ctx ends, and counts the bytes.
func consumePaced(ctx context.Context, path string, consumed *atomic.Int64) (err error) {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { err = joined(err, f.Close()) }()

	fetch := make([]byte, 1<<20)
	for due := time.Now(); pause(ctx, time.Until(due)) == nil; due = due.Add(time.Second / laggingRate) {
		if _, err := io.ReadFull(f, fetch); err != nil {
			return err
		}
		consumed.Add(int64(len(fetch)))
	}
	return nil
}
