package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/segment"
	"github.com/tierfs/tierfs/segment/segmenttest"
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
	properties := []byte("version=1\nnode.id=1\ncluster.id=c\n")
	if err := os.WriteFile(filepath.Join(v.backingDir, "meta.properties"), properties, 0o644); err != nil {
		return nil, err
	}
	defer func() { err = joined(err, v.unmount()) }()
	settings := fmt.Sprintf("[backup]\nenabled = true\ninterval = \"%.0f s\"\n", ageInterval.Seconds())
	if err := v.mount(ctx, b, server.at(link.Endpoint), `layout = "kafka"`, settings); err != nil {
		return nil, err
	}
	topic := &hotTopic{dir: v.backingDir, batch: segmenttest.KafkaBatch(0, time.Now(), [][]byte{make([]byte, 64<<10)})}
	defer func() { err = joined(err, topic.close()) }()
	for range partitions {
		if err := topic.addPartition(); err != nil {
			return nil, err
		}
	}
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
	began := time.Now()
	err = until(ctx, 100*time.Millisecond, func() (bool, error) {
		elapsed := time.Since(began)
		if err := topic.growTo(int(rate * elapsed.Seconds())); err != nil {
			return false, err
		}
		age, err := v.d.Metric(ctx, "tierfs_backup_age_seconds")
		highest = max(highest, age)
		return elapsed >= ageIntervals*ageInterval, err
	})
	return highest, err
}

// hotTopic appends batches of one record to its partitions in turn, as a broker would.
type hotTopic struct {
	dir     string
	batch   []byte
	logs    []*os.File
	batches int
}

func (h *hotTopic) addPartition() error {
	dir := filepath.Join(h.dir, fmt.Sprint("hot-", len(h.logs)))
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	for name, content := range map[string]string{
		"partition.metadata": "version: 0\ntopic_id: aG90aG90aG90aG90aG90aA", "leader-epoch-checkpoint": "0\n1\n0 0\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			return err
		}
	}
	log, err := os.Create(filepath.Join(dir, segment.FormatBaseOffset(0)+".log"))
	if err == nil {
		h.logs = append(h.logs, log)
	}
	return err
}

func (h *hotTopic) size() int { return h.batches * len(h.batch) }

// end returns a partition's log end offset.
func (h *hotTopic) end(partition int) int64 {
	return int64((h.batches + len(h.logs) - 1 - partition) / len(h.logs))
}

// growTo appends until the topic has size bytes, and commits them in the checkpoint.
func (h *hotTopic) growTo(size int) error {
	for ; h.size() < size; h.batches++ {
		partition := h.batches % len(h.logs)
		binary.BigEndian.PutUint64(h.batch, uint64(h.end(partition)))
		if _, err := h.logs[partition].Write(h.batch); err != nil {
			return err
		}
	}
	checkpoint := fmt.Appendf(nil, "0\n%d\n", len(h.logs))
	for partition := range h.logs {
		checkpoint = fmt.Appendf(checkpoint, "hot %d %d\n", partition, h.end(partition))
	}
	path := filepath.Join(h.dir, "replication-offset-checkpoint")
	if err := os.WriteFile(path+".tmp", checkpoint, 0o644); err != nil {
		return err
	}
	return os.Rename(path+".tmp", path)
}

func (h *hotTopic) close() (err error) {
	for _, log := range h.logs {
		err = joined(err, log.Close())
	}
	return err
}
