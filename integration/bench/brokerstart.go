package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/integration/internal/rig"
)

// brokerPartitions is how many partitions the broker has whose starts are measured.
const brokerPartitions = 2000

// brokerStartRows compares how long a real Kafka needs until all its partitions answer: on a mount,
// and on a plain directory of the same disk.
func brokerStartRows(ctx context.Context, b bench) ([]row, error) {
	var rows []row
	for _, what := range []string{"Topic creation", "Broker startup after a clean shutdown", "Broker startup after a crash"} {
		rows = append(rows, row{
			what: fmt.Sprintf("%s, %d partitions", what, b.scaled(brokerPartitions)),
			unit: "s", goal: "at most 1.4", left: "tierfs", right: "native",
		})
	}
	return compareFigures(ctx, b.rounds, rows,
		func(ctx context.Context) ([]float64, error) { return b.brokerStarts(ctx, b.binary) },
		func(ctx context.Context) ([]float64, error) { return b.brokerStarts(ctx, "") })
}

// brokerStarts returns the seconds that a new broker takes for each row. Without a binary it has a
// plain directory. It keeps its mount between starts.
func (b bench) brokerStarts(ctx context.Context, binary string) (seconds []float64, err error) {
	bucket, err := b.bucket()
	if err != nil {
		return nil, err
	}
	root := filepath.Join(b.root, "broker-start")
	r, err := brokerRig(ctx, b.install, root, binary, rig.FS(bucket), "", "")
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, joined(joined(r.Broker.Kill(), r.Close()), os.RemoveAll(root))) }()
	began := time.Now()
	if _, err := r.Do(ctx, "create", "topic=many", fmt.Sprint("partitions=", b.scaled(brokerPartitions))); err != nil {
		return nil, err
	}
	seconds = append(seconds, time.Since(began).Seconds())
	for _, end := range []func() error{r.Broker.Stop, r.Broker.Kill} {
		if err := end(); err != nil {
			return nil, err
		}
		began = time.Now()
		if err := r.Broker.Start(ctx); err != nil {
			return nil, err
		}
		if _, err := r.Do(ctx, "served", "topic=many"); err != nil {
			return nil, err
		}
		seconds = append(seconds, time.Since(began).Seconds())
	}
	return seconds, nil
}
