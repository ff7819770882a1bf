package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

const (
	clusterLatency  = 30 * time.Millisecond
	clusterReplicas = 3000 // on each volume
	// recoveredReplicas replaces clusterReplicas for the commands that read every partition.
	recoveredReplicas = 120
)

// largeCluster is a synthesized bucket behind an S3 endpoint.
type largeCluster struct {
	bench
	bucket  *catalogtest.Bucket
	volumes []*catalogtest.Replica
	server  *memoryS3
	store   rig.Store
}

// A clusterMeasurement returns rows for a cluster of one size.
type clusterMeasurement func(*largeCluster, context.Context) ([]row, error)

// clusterSizeRows measures the work that must not grow with the cluster.
func clusterSizeRows(ctx context.Context, b bench) ([]row, error) {
	size := catalogtest.Large{Replicas: b.scaled(clusterReplicas), Readable: 2}
	return b.atClusterSizes(ctx, size,
		(*largeCluster).readerRows,
		(*largeCluster).seedingRows,
		(*largeCluster).idleDaemonRows,
		(*largeCluster).backupDownloadRows,
	)
}

// clusterRecoveryRows measures the work that may grow in proportion to the cluster.
func clusterRecoveryRows(ctx context.Context, b bench) ([]row, error) {
	size := catalogtest.Large{Replicas: b.scaled(recoveredReplicas), Readable: 1 << 30}
	return b.atClusterSizes(ctx, size, (*largeCluster).checkRows, (*largeCluster).planRows)
}

// atClusterSizes takes measurements with 10 and with 100 volumes.
func (b bench) atClusterSizes(ctx context.Context, size catalogtest.Large, all ...clusterMeasurement) (rows []row, err error) {
	for _, size.Volumes = range []int{10, 100} {
		more, err := b.atClusterSize(ctx, size, all)
		if err != nil {
			return nil, err
		}
		rows = append(rows, more...)
	}
	return rows, nil
}

func (b bench) atClusterSize(ctx context.Context, size catalogtest.Large, all []clusterMeasurement) (rows []row, err error) {
	c := &largeCluster{bench: b, bucket: catalogtest.New(panicking{})}
	c.volumes = c.bucket.Synthesize(size)
	if _, err := c.bucket.List(ctx, "", "", objstore.ListOptions{}); err != nil { // the first listing sorts the keys
		return nil, err
	}
	runtime.GC()
	c.server = serveMemory(c.bucket.Store, clusterLatency)
	defer c.server.Close()
	c.store = rig.S3(c.server.URL, s3test.Region, s3test.Bucket, s3test.AccessKey, s3test.SecretKey, "")
	c.store.Env = append(c.store.Env, "TIERFS_STORE_PREFIX="+catalogtest.Prefix)
	for _, measure := range all {
		more, err := measure(c, ctx)
		if err != nil {
			return nil, err
		}
		for _, r := range more {
			r.what = fmt.Sprintf("%d volumes of %d replicas: %s", size.Volumes, size.Replicas, r.what)
			fmt.Fprintln(os.Stderr, r.what, r.lefts, r.unit)
			rows = append(rows, r)
		}
	}
	return rows, nil
}

func (c *largeCluster) readerRows(ctx context.Context) ([]row, error) {
	topic, _ := catalogtest.LargeTopic(0)
	cat, err := c.commandRows(ctx, "`cat` of one partition", "cat", "--partition", "0", topic)
	if err != nil {
		return nil, err
	}
	topics, err := c.commandRows(ctx, "`topics` of one topic", "topics", "--topic", topic)
	rows := append(cat, topics...)
	for i, r := range rows {
		rows[i].goal = map[string]string{"s": "10 s", "MiB": "200 MiB"}[r.unit]
	}
	return rows, err
}

func (c *largeCluster) checkRows(ctx context.Context) ([]row, error) {
	return c.commandRows(ctx, "`check --from`", "check", "--from", "s3://"+s3test.Bucket+"/"+catalogtest.Prefix)
}

// commandRows runs a command in each round, and returns its time, CPU time, peak memory and requests.
func (c *largeCluster) commandRows(ctx context.Context, what string, args ...string) ([]row, error) {
	reader, err := c.storeReader(c.store)
	if err != nil {
		return nil, err
	}
	rows := []row{{what: what, unit: "s"}, {what: what, unit: "CPU seconds"}, {what: what, unit: "MiB"}, {what: what, unit: "requests"}}
	for range c.rounds {
		cmd := exec.CommandContext(ctx, reader.binary, append([]string{args[0], "--config", reader.config}, args[1:]...)...)
		cmd.Env = reader.env
		c.server.requests.Store(0)
		began := time.Now()
		peak, err := runWithPeak(cmd)
		if err != nil {
			return nil, err
		}
		cpu := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
		for i, value := range []float64{time.Since(began).Seconds(), cpu.Seconds(), peak, float64(c.server.requests.Load())} {
			rows[i].lefts = append(rows[i].lefts, value)
		}
	}
	return rows, nil
}

// runWithPeak runs a command, and returns its peak RSS in MiB. The figure in the command's rusage
// would include the memory of this process, which the child has until its exec.
func runWithPeak(cmd *exec.Cmd) (peak float64, err error) {
	var output bytes.Buffer
	cmd.Stdout = &output
	cmd.Stderr = &output
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	ended := make(chan error)
	go func() { ended <- cmd.Wait() }()
	for {
		select {
		case err := <-ended:
			if err != nil {
				return 0, fmt.Errorf("%s: %w: %s", strings.Join(cmd.Args, " "), err, &output)
			}
			return peak, nil
		case <-time.After(10 * time.Millisecond):
			kib, _ := child.Status(cmd.Process.Pid, "VmHWM") // the command may have ended
			peak = max(peak, float64(kib)/1024)
		}
	}
}

// planRows plans the attach of all topics, in this process and for a target that accepts every plan.
func (c *largeCluster) planRows(ctx context.Context) ([]row, error) {
	store, err := rawS3(ctx, c.server.URL, s3test.Bucket)
	if err != nil {
		return nil, err
	}
	o := attach.Options{Source: attach.Store{Store: store, Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix}}
	const what = "planning an attach of all topics"
	rows := []row{{what: what, unit: "s"}, {what: what, unit: "requests"}}
	for range c.rounds {
		c.server.requests.Store(0)
		began := time.Now()
		proposal, err := attach.Generate(ctx, attach.Target{Kafka: emptyTarget{brokers: len(c.volumes)}}, o)
		if err != nil {
			return nil, err
		}
		if len(proposal.LeftOut) > 0 {
			return nil, fmt.Errorf("the plan leaves out %v", proposal.LeftOut)
		}
		rows[0].lefts = append(rows[0].lefts, time.Since(began).Seconds())
		rows[1].lefts = append(rows[1].lefts, float64(c.server.requests.Load()))
	}
	return rows, nil
}

// emptyTarget is a cluster without topics. It has only the methods that planning uses.
type emptyTarget struct {
	attach.Kafka
	brokers int
}

func (t emptyTarget) Describe(context.Context, []string) (*attach.Cluster, error) {
	c := &attach.Cluster{ID: "target"}
	for i := range t.brokers {
		c.Brokers = append(c.Brokers, attach.Broker{Node: int32(i + 1)})
	}
	return c, nil
}

func (emptyTarget) BrokerConfigs(context.Context, int32) (map[string]string, error) { return nil, nil }

func (emptyTarget) CreateTopics(context.Context, []*attachplan.Topic, bool) (attach.Creation, error) {
	return attach.Creation{}, nil
}

func (emptyTarget) LogDirs(context.Context, int32) (kafkaclient.LogDirs, error) {
	return kafkaclient.LogDirs{{}}, nil
}

func (emptyTarget) ACLs(context.Context) ([]attachplan.ACL, error) { return nil, nil }
