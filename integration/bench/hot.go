package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

const (
	hanging     = 64              // cold readers
	hotFile     = 4               // pieces of the local segment that is read hot: 256 MiB
	coldPieces  = 24              // segments of one piece each that are read cold
	coldLatency = 2 * time.Second // of each GET
)

// hotRows compares the p99 latency of local reads with and without 64 readers that wait for a slow
// store. In the first run, all of them may block. The second run uses the default settings, with
// which 4 of them block and the others are rejected and retry.
func hotRows(ctx context.Context, b bench) (rows []row, err error) {
	server, slow, stop, err := b.behindProxy(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	slow.Latency(coldLatency)
	v, cold, err := b.coldVolume("hot")
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, v.unmount()) }()
	hot, err := v.hotSegment()
	if err != nil {
		return nil, err
	}
	for _, c := range []struct {
		what, settings string
		waiting        int
	}{
		{"64 cold readers wait for the store", fmt.Sprintf("[fetch]\nmax_blocked = %d\n", hanging), hanging},
		{"64 cold readers, of which 4 may wait", "", 4},
	} {
		if err := v.mount(ctx, b, server.at(slow.Endpoint), "layout = \"kafka\"", c.settings+b.coldCache()); err != nil {
			return rows, err
		}
		if _, err := v.d.Do(ctx, "evict", "--all", "--topic", "cold", v.backingDir); err != nil {
			return rows, err
		}
		h := hotRun{b: b, v: v, slow: slow, cold: cold, hot: filepath.Join(v.backingDir, hot), waiting: c.waiting}
		more, err := h.rows(ctx, c.what)
		rows = append(rows, more...)
		if err = joined(err, v.unmount()); err != nil {
			return rows, err
		}
	}
	return rows, nil
}

// coldCache returns settings with a cache that is too small for most of the cold data.
func (b bench) coldCache() string {
	return fmt.Sprintf("[cache]\nsize = \"%d MiB\"\n", b.scaled(coldPieces)*64/8)
}

// hotSegment creates an active segment, which therefore stays local.
func (v *volume) hotSegment() (name string, err error) {
	if err := os.Mkdir(filepath.Join(v.backingDir, "hot-0"), 0o755); err != nil {
		return "", err
	}
	name = "hot-0/00000000000000000000"
	_, err = writeSegment(filepath.Join(v.backingDir, name), 0, hotFile, piece)
	return name + ".log", err
}

// hotRun is the rounds on one mount.
type hotRun struct {
	b       bench
	v       *volume
	slow    *proxy.Proxy
	cold    []string
	hot     string
	waiting int // how many of the cold readers wait at once, at least
}

func (h hotRun) rows(ctx context.Context, what string) (rows []row, err error) {
	var reads []hotReads
	for _, kind := range []struct {
		size  int
		cache string
		warm  bool
		count int
	}{
		{4 << 10, "disk", false, 30_000}, {4 << 10, "page cache", true, 200_000},
		{64 << 10, "disk", false, 8_000}, {64 << 10, "page cache", true, 50_000},
	} {
		reads = append(reads, hotReads{path: h.hot, size: kind.size, count: h.b.scaled(kind.count), warm: kind.warm})
		rows = append(rows, row{
			what: fmt.Sprintf("p99 of local random reads of %d KiB from the %s", kind.size>>10, kind.cache), unit: "µs", goal: "at most 1.5",
			left: what, right: "idle",
		})
	}
	idle := func(ctx context.Context) (p99s []float64, err error) {
		for _, read := range reads {
			p99, err := read.run(ctx)
			if err != nil {
				return nil, err
			}
			p99s = append(p99s, p99)
		}
		return p99s, nil
	}
	return compareFigures(ctx, h.b.rounds, rows, func(ctx context.Context) ([]float64, error) {
		stop, err := h.hang(ctx)
		if err != nil {
			return nil, err
		}
		p99s, err := idle(ctx)
		return p99s, joined(err, stop())
	}, idle)
}

// hang starts the cold readers and returns when almost the expected number are blocked. stop ends
// them and waits until the daemon has finished fetching for them.
func (h hotRun) hang(ctx context.Context) (stop func() error, err error) {
	if err := h.slow.Set(ctx, proxy.Slow); err != nil {
		return nil, err
	}
	readers, err := coldReaders(hanging, false, h.cold)
	if err != nil {
		return nil, err
	}
	stop = func() error { return h.finish(ctx, readers) }
	if err := h.v.until(ctx, "tierfs_cold_reads_waiting", func(waiting float64) bool { return int(waiting) >= h.waiting*7/8 }); err != nil {
		return nil, joined(err, stop())
	}
	return stop, nil
}

func (h hotRun) finish(ctx context.Context, readers *child.Process) error {
	if err := joined(h.slow.Set(ctx, proxy.Pass), readers.Kill()); err != nil {
		return err
	}
	return quiet(ctx, h.v.d)
}
