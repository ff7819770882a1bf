package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/ledger"
	"github.com/tierfs/tierfs/integration/rig"
)

const (
	attachPartitions = 1000
	attachSegments   = 100 // of each partition, with one record each
)

// attachRows times the attach of a topic with very many segments to another cluster, until that
// cluster serves every partition.
func attachRows(ctx context.Context, b bench) (rows []row, err error) {
	partitions := b.scaled(attachPartitions)
	brokers, err := brokersFor(partitions)
	if err != nil {
		return nil, err
	}
	bucket, err := b.bucket()
	if err != nil {
		return nil, err
	}
	store := rig.FS(bucket)
	store.Env = append(store.Env, "TIERFS_STORE_SHARE=auto")
	clock := &stopwatch{last: time.Now()}
	if err := archive(ctx, b, store, partitions); err != nil {
		return nil, err
	}
	clock.lap("set-up: fill the store")
	took, err := attachArchive(ctx, b, store, brokers, clock)
	if err != nil {
		return nil, err
	}
	first, others, err := segmentsRead(store)
	what := fmt.Sprintf("attach of %d partitions with %d segments, one replica, %d broker(s): ", partitions, partitions*attachSegments, brokers)
	return []row{
		{what: what + "until all are served", unit: "s", goal: "at most 120 s", lefts: []float64{took}},
		{what: what + "first segments read, for Kafka's lookup of the log start", unit: "objects", goal: "0", lefts: []float64{first}},
		{what: what + "other segments read", unit: "objects", goal: "0", lefts: []float64{others}},
	}, err
}

// brokersFor returns how many brokers are needed within the open file limit. A broker keeps every
// segment open.
func brokersFor(partitions int) (int, error) {
	const otherFiles = 2000
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return 0, err
	}
	if limit.Max < 4*otherFiles {
		return 0, fmt.Errorf("the open file limit is %d; raise it to at least %d", limit.Max, 4*otherFiles)
	}
	return 1 + int(uint64(partitions*(attachSegments+1))/(limit.Max-otherFiles)), nil
}

// stopwatch prints the duration of each phase.
type stopwatch struct{ last time.Time }

// lap ends a phase, and returns its seconds.
func (s *stopwatch) lap(phase string) float64 {
	took := time.Since(s.last)
	s.last = s.last.Add(took)
	fmt.Fprintf(os.Stderr, "attach: %s: %v\n", phase, took.Round(100*time.Millisecond))
	return took.Seconds()
}

// attachCluster starts a cluster, on plain directories if binary is empty. Its periodic tasks have
// Kafka's default intervals.
func (b bench) attachCluster(ctx context.Context, name, binary string, store rig.Store, brokers int) (*rig.Cluster, error) {
	c, err := rig.NewCluster(brokers, rig.Options{
		Install: b.install, Root: filepath.Join(b.root, name), Binary: binary, Store: store, Measured: true, Heap: "1g",
		Broker: map[string]string{
			"log.retention.check.interval.ms": "300000", "replica.high.watermark.checkpoint.interval.ms": "5000",
			"log.flush.offset.checkpoint.interval.ms": "60000", "log.flush.start.offset.checkpoint.interval.ms": "60000",
		},
	})
	if err != nil {
		return nil, err
	}
	if err := c.Up(ctx); err != nil {
		return nil, joined(err, c.Close())
	}
	return c, nil
}

// attachArchive attaches the archive in three steps, and returns the seconds until it is served.
func attachArchive(ctx context.Context, b bench, store rig.Store, brokers int, clock *stopwatch) (took float64, err error) {
	c, err := b.attachCluster(ctx, "attach-target", b.binary, store, brokers)
	if err != nil {
		return 0, err
	}
	defer func() {
		// A clean shutdown would fsync every segment.
		err = joined(err, joined(c.Each(func(r *rig.Rig) error { return r.Broker.Kill() }), c.Close()))
		clock.lap("stop the cluster")
	}()
	unix.Sync()
	clock.lap("set-up: start the cluster")
	r, plan := c.Nodes[0], filepath.Join(b.root, "attach-plan.json")
	prepare := []string{"attach", "--plan", plan}
	for _, node := range c.Nodes {
		prepare = append(prepare, node.View())
	}
	for _, step := range []struct {
		name string
		args []string
	}{
		{"generate", []string{"attach", "--from", store.URL(), "--bootstrap-server", r.Bootstrap(), "--generate", "--plan", plan}},
		{"prepare", prepare},
		{"execute", []string{"attach", "--plan", plan, "--execute"}},
	} {
		if _, err := r.Daemon.Do(ctx, step.args...); err != nil {
			return 0, err
		}
		took += clock.lap(step.name)
	}
	err = archiveServed(ctx, r, b.scaled(attachPartitions))
	return took + clock.lap("list the offsets"), err
}

// archiveServed waits for the offsets of all partitions, and checks them.
func archiveServed(ctx context.Context, r *rig.Rig, partitions int) error {
	target := ledger.Target{Options: []kgo.Opt{kgo.SeedBrokers(r.Broker.Bootstrap())}, Topic: archiveTopic}
	offsets, err := ledger.New(int32(partitions), 0).Offsets(ctx, target)
	if err != nil {
		return err
	}
	for partition, end := range offsets.End {
		if end != attachSegments {
			return fmt.Errorf("partition %d ends at offset %d instead of %d", partition, end, attachSegments)
		}
	}
	return nil
}
