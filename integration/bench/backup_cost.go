package main

import (
	"context"
	"fmt"

	"github.com/tierfs/tierfs/upload/backup/backuptest"
)

// backupCostRows counts the requests and bytes of the backup. Three simulated brokers have a
// replica of every partition, and each partition gets one batch per interval. The backup and the
// catalog are the real ones, but the clock and the store are simulated, so the machine has no
// effect.
func backupCostRows(ctx context.Context, b bench) (rows []row, err error) {
	add := func(what, unit, goal string, value float64) {
		rows = append(rows, row{what: what, unit: unit, goal: goal, lefts: []float64{value}})
	}
	// The indexes are largest just before a merge, so the first two loads run through two of them.
	for i, load := range []backuptest.Load{
		{Partitions: b.scaled(2000), Intervals: 82, RecordSize: 1 << 10},
		{Partitions: b.scaled(2000), Intervals: 82, RecordSize: 100},
		{Partitions: 8, Intervals: b.scaled(backuptest.Week), RecordSize: 1 << 10},
	} {
		f, err := backuptest.Simulate(ctx, load)
		if err != nil {
			return rows, err
		}
		what := fmt.Sprintf("Backup of %d partitions that each get a record of %[3]d B in each of %[2]d intervals: ", load.Partitions, load.Intervals, load.RecordSize)
		if i == 0 {
			add(what+"most PUTs per broker and interval (2 assumed for the manifest and the cluster state; without heartbeats)", "PUTs", "5", float64(f.Puts))
		}
		add(what+"uploaded with indexes, before merges", "% of produced bytes", "120", 100*f.BeforeMerges)
		add(what+"uploaded with indexes and merges", "% of produced bytes", "400", 100*f.WithMerges)
		if i == 2 {
			add(what+"most GETs to read one partition's tail, with indexes and without manifests", "GETs", "50", float64(f.Gets))
		}
	}
	return rows, nil
}
