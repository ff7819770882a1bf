package main

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

var (
	restoreLine = regexp.MustCompile(`BenchmarkRestore\S*\s+\d+\s+([0-9.]+) ns/op\s+([0-9.]+) requests/op`)
	sweepLine   = regexp.MustCompile(`(\d+) objects, (\d+) requests, (\d+) ms, (\d+) KiB of memory`)
)

// restoreRows restores 100,000 segments of 100 partitions from a store in memory with 10 ms of
// latency: private ones with and without manifests, and shared ones.
func restoreRows(ctx context.Context, b bench) (rows []row, err error) {
	segments := b.scaled(100_000)
	for _, with := range []string{"with manifests", "without manifests", "shared by 3"} {
		out, err := goTest(ctx, []string{fmt.Sprint("TIERFS_SEGMENTS=", segments)}, "-run", "^$", "-bench", "^BenchmarkRestore$/^"+strings.ReplaceAll(with, " ", "_")+"$", "-benchtime", "1x",
			"github.com/tierfs/tierfs/internal/recovery/restore")
		if err != nil {
			return nil, err
		}
		found, err := figures(restoreLine, out)
		if err != nil {
			return nil, err
		}
		what := fmt.Sprintf("restore of %d segments %s, store at 10 ms: ", segments, with)
		rows = append(rows,
			row{what: what + "time", unit: "s", lefts: []float64{found[0] / 1e9}},
			row{what: what + "requests", unit: "requests", lefts: []float64{found[1]}})
	}
	return rows, nil
}

// sweepRows compares the markers of 1,000,000 segments with an in-memory store, to find orphans and
// missing objects.
func sweepRows(ctx context.Context, _ bench) ([]row, error) {
	out, err := goTest(ctx, []string{"TIERFS_SOAK=1"}, "-count", "1", "-v", "-run", "^TestMillion$", "github.com/tierfs/tierfs/internal/volume/sweep")
	if err != nil {
		return nil, err
	}
	found, err := figures(sweepLine, out)
	if err != nil {
		return nil, err
	}
	what := fmt.Sprintf("sweep and verify pass over %.0f objects: ", found[0])
	return []row{
		{what: what + "requests", unit: "requests", lefts: found[1:2]},
		{what: what + "time", unit: "ms", lefts: found[2:3]},
		{what: what + "memory", unit: "KiB", lefts: found[3:4]},
	}, nil
}

// figures returns those in the first match of a line.
func figures(line *regexp.Regexp, in []byte) (all []float64, err error) {
	found := line.FindSubmatch(in)
	if found == nil {
		return nil, fmt.Errorf("go test printed no %v: %s", line, in)
	}
	for _, text := range found[1:] {
		n, err := strconv.ParseFloat(string(text), 64)
		if err != nil {
			return nil, err
		}
		all = append(all, n)
	}
	return all, nil
}
