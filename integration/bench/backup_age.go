package main

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/objstore"
)

const (
	ageInterval   = 5 * time.Second
	ageIntervals  = 6       // of ingest; together they have less than one segment of 1 GiB
	agePerRequest = 5 << 20 // bytes per second
	ageLoad       = 6       // the ingest, as a multiple of one connection's rate
)

// backupAgeRows measures the age of the backup while the ingest exceeds one connection's rate. No
// segment is rolled, so only the backup uploads. Each row is one run from a fresh mount.
func backupAgeRows(ctx context.Context, b bench) (rows []row, err error) {
	for _, partitions := range []int{1, 200} {
		more, err := backupAge(ctx, b, partitions)
		if err != nil {
			return nil, err
		}
		rows = append(rows, more...)
	}
	return rows, nil
}

func backupAge(ctx context.Context, b bench, partitions int) (rows []row, err error) {
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	link.Latency(30 * time.Millisecond)
	link.PerRequest(agePerRequest)
	raw, err := rawS3(ctx, link.Endpoint, server.bucket)
	if err != nil {
		return nil, err
	}
	body := objstore.BytesBody(make([]byte, 3*agePerRequest))
	began := time.Now()
	if err := raw.Put(ctx, "one-connection", body, objstore.PutOptions{}); err != nil {
		return nil, err
	}
	connection := float64(body.Size) / time.Since(began).Seconds()

	v, err := newVolume(filepath.Join(b.root, fmt.Sprint("age-", partitions)))
	if err != nil {
		return nil, err
	}
	if err := v.setClusterID(); err != nil {
		return nil, err
	}
	defer func() { err = joined(err, v.unmount()) }()
	settings := fmt.Sprintf("[backup]\nenabled = true\ninterval = \"%.0f s\"\n", ageInterval.Seconds())
	if err := v.mount(ctx, b, server.at(link.Endpoint), `layout = "kafka"`, settings); err != nil {
		return nil, err
	}
	topic, err := newHotTopic(v.backingDir, partitions, 1<<30)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, topic.close()) }()
	began = time.Now()
	age, err := highestAge(ctx, v, topic, ageLoad*connection)
	if err != nil {
		return nil, err
	}
	load := float64(topic.size()) / time.Since(began).Seconds() / connection
	if err := server.at(link.Endpoint).AwaitRecords(ctx, "c", "hot", map[int32]int64{0: topic.end(0)}); err != nil {
		return nil, err
	}
	packs, err := server.at(link.Endpoint).Objects("/pack-", "")
	what := fmt.Sprintf("Backup every %v, ingest at %.1f times one connection's %.1f MiB/s, %d partition(s): ", ageInterval, load, connection/(1<<20), partitions)
	rows = []row{
		{what: what + "highest age", unit: "intervals", goal: "2", lefts: []float64{age / ageInterval.Seconds()}},
		{what: what + "packs", unit: "per interval", lefts: []float64{float64(len(packs)) / ageIntervals}},
	}
	if load < 0.95*ageLoad {
		rows[0].invalid = "the ingest was too slow"
	}
	return rows, err
}

// highestAge writes at a rate in bytes per second, and returns the backup's highest age in seconds.
func highestAge(ctx context.Context, v *volume, topic *hotTopic, rate float64) (highest float64, err error) {
	err = topic.produceUntil(ctx, rate, func(elapsed time.Duration) (bool, error) {
		age, err := v.d.Metric(ctx, "tierfs_backup_age_seconds")
		highest = max(highest, age)
		return elapsed >= ageIntervals*ageInterval, err
	})
	return highest, err
}
