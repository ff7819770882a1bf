package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/tierfs/tierfs/internal/testutil/kafkacalls"
)

// startPartitions is how many partitions the broker has whose file system calls are measured.
const startPartitions = 1000

// startRows compares how long the file system calls take that Kafka makes for many partitions: on a
// mount and on a plain directory of the same disk. The broker's own work is left out, so these
// ratios are larger than those of its starts.
func startRows(ctx context.Context, b bench) (rows []row, err error) {
	root := filepath.Join(b.root, "start")
	native := filepath.Join(root, "native")
	if err := os.MkdirAll(native, 0o755); err != nil {
		return nil, err
	}
	d, err := b.appendMount(ctx, filepath.Join(root, writeback), writeback)
	if d != nil {
		defer func() { err = joined(err, d.Close()) }()
	}
	if err != nil {
		return nil, err
	}
	count := b.scaled(startPartitions)
	rows = make([]row, len(startPhases))
	for i, phase := range startPhases {
		rows[i] = row{what: fmt.Sprintf("file system calls of a Kafka broker that %s, %d partitions", phase, count), unit: "s", left: "mount", right: "native"}
	}
	if err := alternate(b.rounds, func(counted bool) error {
		return partitionCalls(ctx, d.Mountpoint(), count, func(i int, s float64) {
			if counted {
				rows[i].lefts = append(rows[i].lefts, s)
			}
		})
	}, func(counted bool) error {
		return partitionCalls(ctx, native, count, func(i int, s float64) {
			if counted {
				rows[i].rights = append(rows[i].rights, s)
			}
		})
	}); err != nil {
		return nil, err
	}
	return rows, nil
}

var startPhases = []kafkacalls.Phase{kafkacalls.Makes, kafkacalls.Stops, kafkacalls.StartsClean, kafkacalls.StartsKilled}

// partitionCalls runs the calls of each phase in a separate process, like a broker, and reports the
// seconds that each phase took. It removes the partitions at the end.
func partitionCalls(ctx context.Context, dir string, count int, took func(phase int, seconds float64)) (err error) {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	defer func() {
		for n := range count {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, fmt.Sprint("t-", n))))
		}
	}()
	for i, phase := range startPhases {
		cmd := exec.CommandContext(ctx, self, "partitions", string(phase), dir, strconv.Itoa(count))
		began := time.Now()
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", phase, err, out)
		}
		took(i, time.Since(began).Seconds())
	}
	return nil
}

// runPartitions is what that process does.
func runPartitions(args []string) error {
	count, err := strconv.Atoi(args[2])
	if err != nil {
		return err
	}
	return kafkacalls.Run(kafkacalls.Phase(args[0]), args[1], count)
}
