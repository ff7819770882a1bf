package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/loopdisk"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

const (
	oldTopic   = "old"
	diskLeadIn = 6 * time.Second // of the live load, for the JIT compiler
	// quickJIT turns off the optimizing compiler, which would occupy a core for most of a run.
	quickJIT = "-XX:TieredStopAtLevel=1"
)

// A diskScenario describes one run of a new broker on a new disk. The run produces the old topic
// while tierfs is paused, drops it from the page cache, limits the disk, resumes tierfs, and
// measures the live load.
type diskScenario struct {
	name     string
	binary   string // empty for a plain directory
	fsType   string
	limits   loopdisk.Limits
	writes   string // the write mode
	encoding encoding
	follower bool // the disk is that of a follower, whose leader has uploaded the old topic
	outage   bool // the backlog is due to an unreachable store instead of a pause
	readable bool // the store keeps the segments, at the cost of CPU time
	cpuBound bool // the run leaves no core idle
	evicted  bool // the old topic is evicted beforehand; the backup, which would lag behind that, is off

	old, live topicShape
	oldMiB    int
	record    int           // the size of a live record
	rate      int64         // of the live load, in bytes per second
	duration  time.Duration // 0 means as long as beside takes, without the live load

	// beside runs during the measurement, whose end cancels it. It may be nil.
	beside func(context.Context, *diskRun) error
}

type topicShape struct{ partitions, segmentMiB int }

// diskResult has the figures of a run. Times are in milliseconds, and rates in MiB/s.
type diskResult struct {
	p99, longest            float64
	produced, read, written float64
	writes                  float64 // requests per second
	backlog, backup         float64 // the disk reads of uploads, and of the backup
	stolen                  float64 // cores that the hypervisor has withheld, which inflates the latencies
	fetched                 float64 // from the store
}

// diskRun is a scenario that is running.
type diskRun struct {
	diskScenario
	*rig.Rig  // the broker on the disk
	leader    *rig.Rig
	disk      *loopdisk.Cloud
	link      *proxy.Link // nil unless the store is readable
	sink      *sink       // nil if the store is readable
	bucketDir string
	load      *liveLoad
	closers   []func() error
}

// runOnDisk runs scenarios one after the other.
func (b bench) runOnDisk(ctx context.Context, scenarios ...diskScenario) (results []diskResult, _ error) {
	for _, s := range scenarios {
		s.duration = time.Duration(b.scaled(int(s.duration)))
		r := &diskRun{diskScenario: s}
		began := time.Now()
		result, err := r.run(ctx, b)
		if err = errors.Join(err, r.close(), b.removeData()); err != nil {
			return nil, fmt.Errorf("%s: %w", s.name, err)
		}
		fmt.Fprintf(os.Stderr, "%s, in %v: %+.4v\n", s.name, time.Since(began).Round(time.Second), result)
		results = append(results, result)
	}
	return results, nil
}

func (r *diskRun) close() (err error) {
	for i := range r.closers {
		err = joined(err, r.closers[len(r.closers)-1-i]())
	}
	return err
}

func (r *diskRun) run(ctx context.Context, b bench) (diskResult, error) {
	for _, step := range []func(context.Context, bench) error{r.startDisk, r.startBrokers, r.writeOldTopic, r.warmUp} {
		if err := step(ctx, b); err != nil {
			return diskResult{}, err
		}
	}
	if !r.cpuBound {
		if err := r.disk.UseIdleCPU(ctx); err != nil {
			return diskResult{}, err
		}
	}
	if err := joined(r.disk.Limit(r.limits), r.suspendUploads(ctx, false)); err != nil {
		return diskResult{}, err
	}
	result, err := r.measure(ctx)
	return result, joined(err, r.disk.Limit(loopdisk.Limits{}))
}

// startCloudDisk returns a new disk without limits, which the caller must close.
func (b bench) startCloudDisk(ctx context.Context, fsType string, size int64) (*loopdisk.Cloud, error) {
	dir, err := os.MkdirTemp(b.root, "disk-")
	if err != nil {
		return nil, err
	}
	return loopdisk.StartCloud(ctx, exec.Command("/proc/self/exe", "disk", dir), dir, fsType, size)
}

func (r *diskRun) startDisk(ctx context.Context, b bench) (err error) {
	r.disk, err = b.startCloudDisk(ctx, r.fsType, cloudSize)
	if err != nil {
		return err
	}
	r.closers = append(r.closers, r.disk.Close)
	return r.disk.LimitDirty(1 << 30)
}

func (r *diskRun) startStore(ctx context.Context, b bench) (_ rig.Store, err error) {
	if r.readable {
		server, link, stop, err := b.behindLink(ctx)
		if err != nil {
			return rig.Store{}, err
		}
		r.link = link
		r.closers = append(r.closers, stop)
		return server.at(link.Endpoint), nil
	}

	r.sink = startSink()
	r.closers = append(r.closers, func() error { r.sink.Close(); return nil })
	return sinkStore(r.sink.URL), nil
}

// startBrokers starts Kafka, and tierfs with the settings of the README.
func (r *diskRun) startBrokers(ctx context.Context, b bench) error {
	store, err := r.startStore(ctx, b)
	if err == nil {
		store, err = b.withEncoding(ctx, store, r.encoding, filepath.Join(b.root, "identity"))
	}
	if err != nil {
		return err
	}
	r.bucketDir = store.Root

	data := filepath.Join(r.disk.Point, "data")
	o := rig.Options{
		Install: b.install, Root: filepath.Join(b.root, "broker"), Binary: r.binary, Measured: true, Heap: "1g",
		Store: store, Mount: writesSetting(r.writes), Settings: fmt.Sprintf("[backup]\nenabled = %v\n", !r.evicted), Connect: true,
		ClientHeap:  "512m",                           // leaves the memory to the page cache
		BackingDirs: map[int]string{0: data, 2: data}, // of the only broker, or of the follower
		Broker: map[string]string{ // the tests' frequent checkpoints would load the disk
			"log.flush.offset.checkpoint.interval.ms":       "5000",
			"log.flush.start.offset.checkpoint.interval.ms": "60000",
			"replica.high.watermark.checkpoint.interval.ms": "5000",
			"log.retention.check.interval.ms":               "300000",
			// Otherwise chance decides whether the producer shares its thread with a cold consumer.
			"num.network.threads": "1",
		},
	}

	if r.follower {
		cluster, err := rig.NewCluster(2, o)
		if err != nil {
			return err
		}
		r.leader, r.Rig = cluster.Nodes[0], cluster.Nodes[1]
		r.closers = append(r.closers, cluster.Close, r.leader.Broker.Kill, r.Broker.Kill)
		r.leader.Broker.AddJVMFlags(quickJIT)
		r.Broker.AddJVMFlags(quickJIT)
		return cluster.Up(ctx)
	}

	r.Rig, err = rig.New(o)
	if err != nil {
		return err
	}
	r.closers = append(r.closers, r.Close, r.Broker.Kill)
	r.Broker.AddJVMFlags(quickJIT)
	return r.Up(ctx)
}

// suspendUploads begins or ends the condition under which a backlog builds up.
func (r *diskRun) suspendUploads(ctx context.Context, suspend bool) error {
	command := "resume"
	if suspend {
		command = "pause"
	}
	switch {
	case r.Daemon == nil, r.evicted, r.oldMiB == 0:
		return nil
	case r.outage:
		r.sink.down.Store(suspend)
		return nil
	}
	_, err := r.Daemon.Do(ctx, command, r.View())
	return err
}

func (r *diskRun) create(ctx context.Context, topic string, shape topicShape) error {
	args := []string{
		"topic=" + topic, fmt.Sprint("partitions=", shape.partitions), fmt.Sprint("config.segment.bytes=", shape.segmentMiB<<20),
		fmt.Sprint("min=", liveRecord), fmt.Sprint("max=", liveRecord),
	}
	if r.follower {
		args = append(args, "brokers=1,2")
	}
	_, err := r.Do(ctx, "create", args...)
	return err
}

func (r *diskRun) writeOldTopic(ctx context.Context, _ bench) error {
	if r.oldMiB == 0 {
		return nil
	}
	if err := joined(r.suspendUploads(ctx, true), r.create(ctx, oldTopic, r.old)); err != nil {
		return err
	}
	if err := produceOld(ctx, r.Bootstrap(), r.old.partitions, r.oldMiB); err != nil {
		return err
	}
	return joined(r.DropPages(), rig.DropPages(r.BackingPath()))
}

// warmUp starts the live load. The broker's checkpoints pass the old topic meanwhile, which its
// eviction needs.
func (r *diskRun) warmUp(ctx context.Context, _ bench) (err error) {
	if err := r.create(ctx, liveTopic, r.live); err != nil {
		return err
	}
	r.load, err = startLiveLoad(ctx, r.Bootstrap(), r.live.partitions, r.record)
	if err != nil {
		return err
	}
	r.closers = append(r.closers, func() error { r.load.close(); return nil })
	r.load.rate.Store(r.rate)
	for range 1 + r.live.partitions/500 { // the broker is still creating the partitions
		if _, err := r.load.run(ctx, diskLeadIn); err != nil {
			return err
		}
	}

	if r.evicted {
		if _, err := r.Daemon.Do(ctx, "evict", "--all", "--topic", oldTopic, r.View()); err != nil {
			return err
		}
		if err := command("cache", "drop")(ctx, r); err != nil {
			return err
		}
	}
	if r.link != nil {
		r.link.Latency(scanLatency)
		r.link.PerRequest(80 << 20)
	}
	unix.Sync() // the first pass only moves the mount's dirty pages to the backing files
	unix.Sync()
	return nil
}

// measure runs the live load, and the scenario's work beside it.
func (r *diskRun) measure(ctx context.Context) (result diskResult, _ error) {
	before, err := r.disk.Counters()
	if err != nil {
		return result, err
	}
	downloaded, stolen := r.downloaded(), stolenTime()

	besideCtx, stop := context.WithCancel(ctx)
	defer stop()
	var beside errgroup.Group
	if r.beside != nil {
		beside.Go(func() error {
			if err := r.beside(besideCtx, r); besideCtx.Err() == nil {
				return err
			}
			return nil
		})
	}

	began := time.Now()
	latencies, err := r.load.run(ctx, r.duration)
	if r.duration == 0 {
		_ = beside.Wait() // the error is returned below
	}
	seconds := time.Since(began).Seconds()
	after, countErr := r.disk.Counters()
	stop()
	if err := errors.Join(err, countErr, beside.Wait()); err != nil {
		return result, err
	}

	perSecond := func(bytes int64) float64 { return float64(bytes) / (1 << 20) / seconds }
	result.produced = perSecond(int64(len(latencies) * r.record))
	result.read = perSecond(after.ReadBytes - before.ReadBytes)
	result.written = perSecond(after.WrittenBytes - before.WrittenBytes)
	result.writes = float64(after.Writes-before.Writes) / seconds
	result.fetched = perSecond(r.downloaded() - downloaded)
	result.stolen = (stolenTime() - stolen).Seconds() / seconds
	if n := len(latencies); n > 0 {
		result.p99 = milliseconds(latencies[n*99/100])
		result.longest = milliseconds(latencies[n-1])
	}
	if r.Daemon != nil {
		// A release may lack the metric, and then has no such row.
		read, _ := r.Daemon.Metric(ctx, "tierfs_background_disk_bytes_total", "work", "upload")
		result.backlog = perSecond(int64(read))
		read, _ = r.Daemon.Metric(ctx, "tierfs_background_disk_bytes_total", "work", "backup")
		result.backup = perSecond(int64(read))
	}
	return result, nil
}

func (r *diskRun) downloaded() int64 {
	if r.link == nil {
		return 0
	}
	return r.link.Downloaded()
}
