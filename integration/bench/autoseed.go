package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/broker/kafkabatch"
	"github.com/tierfs/tierfs/internal/broker/kafkalog"
	"github.com/tierfs/tierfs/segment"
)

const seedLatency = 30 * time.Millisecond

// seedTopic is a topic whose segments the benchmark writes itself.
type seedTopic struct {
	name                 string
	partitions, segments int
	indexBytes           int // of each segment
}

// autoSeedRun is a cluster of two brokers. The first one has the evicted topics.
type autoSeedRun struct {
	*rig.Cluster
	source, target *rig.Rig
}

// autoSeedRows measures moves of a long partition and of many short ones, with the default budget.
func autoSeedRows(ctx context.Context, b bench) (rows []row, err error) {
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	r, err := newAutoSeedRun(b, server.at(link.Endpoint))
	if err != nil {
		return nil, err
	}
	defer func() { // a clean shutdown would fsync every segment
		err = errors.Join(err, r.Each(func(r *rig.Rig) error { return r.Broker.Kill() }), r.Close())
	}()
	if err := r.Up(ctx); err != nil {
		return nil, err
	}
	topics := []seedTopic{{"long", 1, b.scaled(1000), 64 << 20 / 1000}, {"several", b.scaled(100), 10, 1 << 10}}
	if err := r.fill(ctx, topics...); err != nil {
		return nil, err
	}
	link.Latency(seedLatency)
	for _, t := range topics {
		more, err := r.move(ctx, t)
		if err != nil {
			return nil, err
		}
		rows = append(rows, more...)
	}
	return rows, nil
}

func newAutoSeedRun(b bench, store rig.Store) (*autoSeedRun, error) {
	c, err := rig.NewCluster(2, rig.Options{
		Install: b.install, Root: filepath.Join(b.root, "auto-seed"), Binary: b.binary, Store: store, Measured: true, Heap: "1g",
		Settings: "[retention]\ndefault_local_retention_size = \"0\"\n[housekeeping]\nmanifest_upload_interval = \"5 s\"\n" +
			"[log]\nlevel = \"debug\"\n[kafka]\nbootstrap_servers = \"SERVERS\"\n" +
			"accept_plans = false\n", // awaitQuiet would see the requests for plans
		Broker: map[string]string{
			"log.retention.check.interval.ms": "300000", "log.flush.start.offset.checkpoint.interval.ms": "60000", "broker.session.timeout.ms": "30000",
			"log.flush.offset.checkpoint.interval.ms": "2000", "replica.high.watermark.checkpoint.interval.ms": "2000",
		},
	})
	if err != nil {
		return nil, err
	}
	err = c.Each(func(r *rig.Rig) error {
		settings, err := os.ReadFile(r.Daemon.Config())
		replaced := bytes.ReplaceAll(settings, []byte("SERVERS"), []byte(r.Bootstrap()))
		return joined(err, os.WriteFile(r.Daemon.Config(), replaced, 0o600))
	})
	if err != nil {
		return nil, joined(err, c.Close())
	}
	return &autoSeedRun{Cluster: c, source: c.Nodes[0], target: c.Nodes[1]}, nil
}

// fill creates topics on the first broker, and writes their segments.
func (r *autoSeedRun) fill(ctx context.Context, topics ...seedTopic) error {
	for _, t := range topics {
		_, err := r.source.Do(ctx, "create", "topic="+t.name, fmt.Sprint("partitions=", t.partitions), "brokers=1")
		if err != nil {
			return err
		}
	}
	return r.write(ctx, topics...)
}

// write puts segments into the first broker's empty partitions, and returns when they are evicted
// and in its manifests.
func (r *autoSeedRun) write(ctx context.Context, topics ...seedTopic) error {
	if err := errors.Join(r.source.Broker.Stop(), r.source.Daemon.Stop()); err != nil {
		return err
	}
	for _, t := range topics {
		files := t.files()
		for p := range t.partitions {
			if err := writeFiles(filepath.Join(r.source.BackingDir, fmt.Sprint(t.name, "-", p)), files); err != nil {
				return err
			}
		}
	}
	if err := r.source.Up(ctx); err != nil {
		return err
	}
	if err := r.source.Checkpointed(ctx); err != nil {
		return err
	}
	if _, err := r.source.Daemon.Do(ctx, "evict", "--all", r.source.View()); err != nil {
		return err
	}
	return awaitQuiet(ctx, r.source)
}

// awaitQuiet waits until a mount has sent no request to the store for more than a manifest
// interval.
func awaitQuiet(ctx context.Context, r *rig.Rig) error {
	last := -1.0
	return until(ctx, 7*time.Second, func() (bool, error) {
		before := last
		var err error
		last, err = r.Daemon.Metric(ctx, "tierfs_store_requests_total")
		return last == before, err
	})
}

// files returns the segments of one partition with their index files, by name.
func (t seedTopic) files() map[string][]byte {
	const entryBytes = 8 + 12 // of the offset index and the time index
	files := map[string][]byte{"leader-epoch-checkpoint": []byte("0\n1\n0 0\n")}
	first := time.Now().Add(-24 * time.Hour)
	var next uint64
	for range t.segments {
		base := next
		var log, index, timeIndex []byte
		for range t.indexBytes / entryBytes { // as with index.interval.bytes=0
			at := first.Add(time.Duration(next) * time.Millisecond)
			if len(log) > 0 {
				index = binary.BigEndian.AppendUint32(index, uint32(next-base))
				index = binary.BigEndian.AppendUint32(index, uint32(len(log)))
			}
			timeIndex = binary.BigEndian.AppendUint64(timeIndex, uint64(at.UnixMilli()))
			timeIndex = binary.BigEndian.AppendUint32(timeIndex, uint32(next-base))
			log = append(log, kafkabatch.Encode(next, at, [][]byte{{1}})...)
			next++
		}
		stem := segment.FormatBaseOffset(base)
		files[stem+".log"] = log
		files[stem+".index"] = index
		files[stem+".timeindex"] = timeIndex
	}
	stem := segment.FormatBaseOffset(next)
	for _, suffix := range []string{".log", ".index", ".timeindex"} {
		files[stem+suffix] = nil
	}
	files[stem+".snapshot"] = kafkalog.EmptySnapshot()
	return files
}

// move gives the second broker replicas of a topic, and then takes them away again.
func (r *autoSeedRun) move(ctx context.Context, t seedTopic) ([]row, error) {
	if _, err := r.target.Daemon.Do(ctx, "upgrade", r.target.View()); err != nil { // resets the budget and the metrics
		return nil, err
	}
	what := fmt.Sprintf("reassignment of %d partition(s) with %d segments and %d KiB of index files each", t.partitions, t.segments, t.segments*t.indexBytes>>10)
	rows, err := r.untilInSync(ctx, what, t, func() error {
		_, err := r.source.Do(ctx, "reassign", "topic="+t.name, "brokers=1,2")
		return err
	})
	if err == nil {
		_, err = r.source.Do(ctx, "reassign", "topic="+t.name, "brokers=1")
	}
	if err != nil {
		return nil, err
	}
	return rows, until(ctx, 200*time.Millisecond, func() (bool, error) {
		left, err := filepath.Glob(filepath.Join(r.target.View(), t.name+"-*"))
		return len(left) == 0, err
	})
}

// untilInSync measures a step after which all replicas are in sync.
func (r *autoSeedRun) untilInSync(ctx context.Context, what string, t seedTopic, step func() error) ([]row, error) {
	fetched, err := r.source.Daemon.Metric(ctx, "tierfs_fetched_bytes_total")
	if err != nil {
		return nil, err
	}
	began := time.Now()
	if err := step(); err != nil {
		return nil, err
	}
	took := time.Since(began).Seconds()
	waited, err1 := r.target.Daemon.Metric(ctx, "tierfs_seed_wait_seconds_total")
	seeded, err2 := r.target.Daemon.Metric(ctx, "tierfs_new_replicas_total", "result", "seeded")
	after, err3 := r.source.Daemon.Metric(ctx, "tierfs_fetched_bytes_total")
	return []row{
		{what: what + ": until in sync", unit: "s", lefts: []float64{took}},
		{what: what + ": time that the broker waited", unit: "s", goal: "at most 10 s", lefts: []float64{waited}},
		{what: what + ": not seeded", unit: "partitions", goal: "0", lefts: []float64{float64(t.partitions) - seeded}},
		{what: what + ": downloaded by the leader", unit: "KiB", goal: "0", lefts: []float64{(after - fetched) / 1024}},
	}, errors.Join(err1, err2, err3)
}
