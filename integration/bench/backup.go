package main

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/integration/internal/rig"
)

// backupProducerRows compares a producer on a mount with the backup and on a mount without it, in
// the worst case: the interval is the shortest possible, so that most records are uploaded twice.
func backupProducerRows(ctx context.Context, b bench) (rows []row, err error) {
	with, without, err := backupBrokers(ctx, b, "backup-producer", "2 s")
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, closeRigs(with, without)) }()
	for _, batch := range []int{16 << 10, 256 << 10} {
		what := fmt.Sprintf("Kafka producer, %d KiB batches, backup every 2 s", batch>>10)
		one, err := compare(ctx, b.rounds, what, "MiB/s", "", producer(b, "with backup", with, batch), producer(b, "without", without, batch))
		if err != nil {
			return rows, err
		}
		rows = append(rows, one)
	}
	return rows, nil
}

// backupSustainedRows is backupProducerRows with the default interval. Each round lasts one interval.
func backupSustainedRows(ctx context.Context, b bench) (rows []row, err error) {
	with, without, err := backupBrokers(ctx, b, "backup-sustained", "1 m")
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, closeRigs(with, without)) }()
	one, err := compare(ctx, b.rounds, "Kafka producer for a minute, 256 KiB batches, backup every minute", "MiB/s", "0.95",
		sustainedProducer("with backup", with), sustainedProducer("without", without))
	return []row{one}, err
}

// sustainedProducer writes to a new topic for a minute. The topic's retention bounds the disk space.
func sustainedProducer(name string, r *rig.Rig) side {
	round := 0
	return side{name: name, run: func(ctx context.Context) (float64, error) {
		round++
		topic := fmt.Sprint("topic=sustained-", round)
		if _, err := r.Do(ctx, "create", topic, "partitions=2", "min=32768", "max=32768", "config.retention.bytes=1073741824"); err != nil {
			return 0, err
		}
		load := r.Go("produce", topic, "batch=262144")
		select {
		case <-time.After(time.Minute):
		case <-ctx.Done():
		}
		reply, err := load.Stop(ctx)
		if err != nil {
			return 0, err
		}
		_, err = r.Do(ctx, "delete", topic)
		return rate(reply), err
	}}
}

// backupBrokers returns two warmed-up brokers on mounts, of which the first has the backup.
func backupBrokers(ctx context.Context, b bench, name, interval string) (with, without *rig.Rig, err error) {
	start := func(name, settings string) (*rig.Rig, error) {
		bucket, err := b.bucket()
		if err != nil {
			return nil, err
		}
		r, err := brokerRig(ctx, b.install, filepath.Join(b.root, name), b.binary, rig.FS(bucket), "", settings)
		if err != nil {
			return nil, err
		}
		warm := producer(b, "warm", r, 128<<10)
		for range warmUps {
			if _, err := warm.run(ctx); err != nil {
				return nil, joined(err, r.Close())
			}
		}
		return r, nil
	}
	if with, err = start(name+"-with", fmt.Sprintf("[backup]\nenabled = true\ninterval = %q\nkeep_deleted = \"0 s\"\n", interval)); err != nil {
		return nil, nil, err
	}
	if without, err = start(name+"-without", ""); err != nil {
		return nil, nil, joined(err, with.Close())
	}
	return with, without, nil
}

func closeRigs(rigs ...*rig.Rig) (err error) {
	for _, r := range rigs {
		err = joined(err, r.Close())
	}
	return err
}
