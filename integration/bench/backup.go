package main

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/tierfs/tierfs/integration/rig"
)

// backupProducerRows compares a producer on a mount with the backup and on a mount without it. The
// interval is the shortest possible, so that every round of the producer meets uploads of tails.
func backupProducerRows(ctx context.Context, b bench) (rows []row, err error) {
	var sides [2]*rig.Rig
	for i, settings := range []string{"[backup]\nenabled = true\ninterval = \"2 s\"\nkeep_deleted = \"0 s\"\n", ""} {
		bucket, err := b.bucket()
		if err != nil {
			return nil, err
		}
		root := filepath.Join(b.root, fmt.Sprint("backup-producer-", i))
		if sides[i], err = brokerRig(ctx, b.install, root, b.binary, rig.FS(bucket), "", settings); err != nil {
			return nil, joined(err, closeRigs(sides[:i]))
		}
	}
	defer func() { err = joined(err, closeRigs(sides[:])) }()
	for _, r := range sides {
		warm := producer(b, "warm", r, 128<<10)
		for range warmUps {
			if _, err := warm.run(ctx); err != nil {
				return nil, err
			}
		}
	}
	for _, batch := range []int{16 << 10, 256 << 10} {
		what := fmt.Sprintf("Kafka producer, %d KiB batches, backup every 2 s", batch>>10)
		one, err := compare(ctx, b.rounds, what, "MiB/s", "0.95", producer(b, "with backup", sides[0], batch), producer(b, "without", sides[1], batch))
		if err != nil {
			return rows, err
		}
		rows = append(rows, one)
	}
	return rows, nil
}

func closeRigs(rigs []*rig.Rig) (err error) {
	for _, r := range rigs {
		err = joined(err, r.Close())
	}
	return err
}
