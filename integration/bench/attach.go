package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/ledger"
	"github.com/tierfs/tierfs/integration/internal/rig"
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
	took, err := b.onCluster(ctx, b.binary, store, brokers, clock, func(c *rig.Cluster) error { return attachArchive(ctx, b, c, store, clock) })
	if err != nil {
		return nil, err
	}
	first, others, err := segmentsRead(store)
	if err != nil {
		return nil, err
	}
	requests, err := bareRequests(ctx, store)
	if err != nil {
		return nil, err
	}
	clock.lap("floor: the store's requests")
	floor, err := b.onCluster(ctx, "", store, brokers, clock, func(c *rig.Cluster) error { return loadPlain(ctx, c, partitions, clock) })
	what := fmt.Sprintf("attach of %d partitions with %d segments, one replica, %d broker(s): ", partitions, partitions*attachSegments, brokers)
	return []row{
		{what: what + "until all are served", unit: "s", goal: "at most 120 s", lefts: []float64{took}},
		{what: what + "floor: write the segments to plain directories, and let Kafka load them", unit: "s", lefts: []float64{floor}},
		{what: what + "floor: the store's requests alone", unit: "s", lefts: []float64{requests}},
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

func (s *stopwatch) lap(phase string) {
	fmt.Fprintf(os.Stderr, "attach: %s: %v\n", phase, time.Since(s.last).Round(100*time.Millisecond))
	s.last = time.Now()
}

// onCluster starts a cluster, on plain directories if binary is empty, and calls create. It returns
// the seconds from that call until the cluster serves the whole archive.
func (b bench) onCluster(ctx context.Context, binary string, store rig.Store, brokers int, clock *stopwatch, create func(*rig.Cluster) error) (took float64, err error) {
	root, err := os.MkdirTemp(b.root, "attach-")
	if err != nil {
		return 0, err
	}
	c, err := rig.NewCluster(brokers, rig.Options{
		Install: b.install, Root: root, Binary: binary, Store: store, Measured: true, Heap: "1g",
		Broker: map[string]string{ // Kafka's defaults
			"log.retention.check.interval.ms": "300000", "replica.high.watermark.checkpoint.interval.ms": "5000",
			"log.flush.offset.checkpoint.interval.ms": "60000", "log.flush.start.offset.checkpoint.interval.ms": "60000",
		},
	})
	if err != nil {
		return 0, err
	}
	defer func() { // a clean shutdown would fsync every segment
		err = errors.Join(err, c.Each(func(r *rig.Rig) error { return r.Broker.Kill() }), c.Close())
	}()
	if err := c.Up(ctx); err != nil {
		return 0, err
	}
	unix.Sync()
	clock.lap("set-up: start a cluster")
	began := time.Now()
	if err := create(c); err != nil {
		return 0, err
	}
	err = archiveServed(ctx, c.Nodes[0], b.scaled(attachPartitions))
	clock.lap("wait for the offsets")
	return time.Since(began).Seconds(), err
}

// attachArchive attaches the archive in three steps.
func attachArchive(ctx context.Context, b bench, c *rig.Cluster, store rig.Store, clock *stopwatch) error {
	r := c.Nodes[0]
	plan := filepath.Join(b.root, "attach-plan.json")
	var mounts []string
	for _, node := range c.Nodes {
		mounts = append(mounts, node.View())
	}
	for _, step := range []struct {
		name string
		args []string
	}{
		{"generate", []string{"--from", store.URL(), "--bootstrap-server", r.Bootstrap(), "--accept-loss", "--generate"}},
		{"prepare", mounts},
		{"execute", []string{"--execute"}},
	} {
		if _, err := r.Daemon.Do(ctx, append([]string{"attach", "--plan", plan}, step.args...)...); err != nil {
			return err
		}
		clock.lap(step.name)
	}
	return nil
}

// loadPlain writes the archive's partitions into the brokers' directories, and creates the topic.
func loadPlain(ctx context.Context, c *rig.Cluster, partitions int, clock *stopwatch) error {
	topic := kmsg.CreateTopicsRequestTopic{Topic: archiveTopic, NumPartitions: -1, ReplicationFactor: -1}
	files := archivedPartition()
	var g errgroup.Group
	g.SetLimit(runtime.NumCPU())
	for p := range partitions {
		node := p % len(c.Nodes)
		topic.ReplicaAssignment = append(topic.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p), Replicas: []int32{int32(node + 1)}})
		g.Go(func() error { return writeFiles(filepath.Join(c.Nodes[node].View(), archiveDir(p)), files) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	unix.Sync()
	clock.lap("floor: write the files")
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Nodes[0].Broker.Bootstrap()))
	if err != nil {
		return err
	}
	defer client.Close()
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, topic)
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].ErrorCode)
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
