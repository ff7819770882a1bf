package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/tierfs/tierfs/config"
	fiobench "github.com/tierfs/tierfs/internal/cli/bench"
)

// coldFioRows runs `tierfs bench` once, against the S3 server behind a link with latency.
func coldFioRows(ctx context.Context, b bench) (_ []row, err error) {
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	link.Latency(scanLatency)
	store := server.at(link.Endpoint)
	file := filepath.Join(b.root, "cold-fio.toml")
	if err := os.WriteFile(file, []byte(store.Settings), 0o600); err != nil {
		return nil, err
	}
	settings, err := config.Load(config.Input{File: file, Env: store.Env})
	if err != nil {
		return nil, err
	}
	plan, err := fiobench.NewPlan(fiobench.Options{
		Settings: settings, Binary: b.binary, Environ: os.Environ(), Dir: b.root,
		Size: int64(b.scaled(fiobench.DefaultSize)), Depths: fiobench.DefaultDepths(), Runtime: fiobench.DefaultRuntime,
	}, func(c *config.Config) string { return "s3://" + server.bucket + "/" + c.Store.Prefix })
	if err != nil {
		return nil, err
	}
	report, err := plan.Run(ctx, func(string) {})
	if err != nil {
		return nil, err
	}
	return reportRows(report), report.Print(os.Stderr)
}

// reportRows compares the cold figures with raw GETs, and the cached figures with local reads.
func reportRows(report fiobench.Report) (rows []row) {
	pair := func(what, unit, left, right string, l, r float64) {
		rows = append(rows, row{what: what, unit: unit, left: left, right: right, lefts: []float64{l}, rights: []float64{r}})
	}
	for results := report.Results; len(results) > 0; results = results[4:] {
		raw := results[0]
		cold := results[1]
		cached := results[2]
		local := results[3]
		what := fmt.Sprintf("fio, cold %s, store at %v", cold.Job, scanLatency)
		pair(what+", throughput", "MB/s", "mount", "raw GETs", cold.MBPerSec, raw.MBPerSec)
		if raw.ReadBytes == cold.ReadBytes { // the scan's raw GETs are whole chunks
			pair(what+", p50", "ms", "mount", "raw GETs", cold.P50, raw.P50)
			pair(what+", p99", "ms", "mount", "raw GETs", cold.P99, raw.P99)
		}
		what = "fio, " + cold.Job + ", throughput"
		if cached.FromMemory || local.FromMemory {
			what += " (from memory)"
		}
		pair(what, "MB/s", "chunk cache", "local", cached.MBPerSec, local.MBPerSec)
	}
	return rows
}
