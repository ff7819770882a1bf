package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
)

const (
	// leadInSegments are produced before a measurement begins, so that flushes and uploads are in a
	// steady state by then.
	leadInSegments = 2
	// minUploaded is the least that must be uploaded for each byte that is produced. It is below 1,
	// because the backlog at the two ends of a round differs by chance.
	minUploaded  = 0.9
	drainTimeout = time.Minute
)

// workload describes a producer and its topic of one partition. Sizes are in bytes.
type workload struct {
	record, batch, segment int
	// segments is the length of a measurement, which therefore begins and ends equally long after a
	// segment was sealed.
	segments int
}

// producerTopic is the topic of one side. It is almost empty between rounds.
type producerTopic struct {
	workload
	broker sharedBroker
	dir    *logDir
	name   string

	// sink receives the topic's segments, and completed returns the bytes of the finished uploads.
	// Both are nil for a topic that is not uploaded.
	sink      *sink
	completed func(context.Context) (float64, error)
	due       int64      // what completed returns once all sealed segments are uploaded
	windows   []progress // what was produced and uploaded during each measurement

	cpu []float64 // the CPU seconds per GiB of each measurement of the throughput
}

// progress counts bytes.
type progress struct{ produced, uploaded int64 }

// topic creates the topic of a side.
func (s sharedBroker) topic(ctx context.Context, name string, of producerSide, w workload) (*producerTopic, error) {
	t := &producerTopic{workload: w, broker: s, dir: cmp.Or(of.mount, s.native), name: "local-" + name}
	if of.uploads {
		t.name = name
		t.sink = t.dir.sink
		t.completed = func(ctx context.Context) (float64, error) {
			return t.dir.d.Metric(ctx, "tierfs_upload_bytes_total")
		}
		ofOtherTopics, err := t.completed(ctx)
		if err != nil {
			return nil, err
		}
		t.due = int64(ofOtherTopics)
	}
	return t, s.create(ctx, t.dir, t.name,
		fmt.Sprint("min=", w.record), fmt.Sprint("max=", w.record), fmt.Sprint("config.segment.bytes=", w.segment))
}

// warmUp produces until the JIT compilers have settled. They count calls, so many tiny requests
// beside the real ones shorten the first part.
func (t *producerTopic) warmUp(ctx context.Context) error {
	const tiny = "local-tiny"
	if _, err := t.broker.Do(ctx, "create", "topic="+tiny, "min=100", "max=100"); err != nil {
		return err
	}
	err := t.broker.b.warmUp(ctx, t.broker.Rig, func(ctx context.Context) (float64, error) {
		requests := t.broker.Go("produce", "topic="+tiny, "batch=0", "linger=0", "rate=2000", "records=4000")
		producer := t.produce()
		if _, err := t.await(ctx, producer, int64(t.segment)); err != nil {
			return 0, err
		}
		_, stopErr := producer.Stop(ctx)
		_, err := requests.Wait(ctx)
		return 0, errors.Join(stopErr, err, t.settle(ctx))
	})
	if err != nil {
		return err
	}
	return t.broker.b.warmUp(ctx, t.broker.Rig, t.throughput)
}

// produce starts a producer at full speed.
func (t *producerTopic) produce() *kafkaserver.Call {
	return t.broker.Go("produce", "topic="+t.name, fmt.Sprint("batch=", t.batch))
}

// throughput produces at full speed, and returns the MiB/s of the segments after the lead-in.
func (t *producerTopic) throughput(ctx context.Context) (float64, error) {
	producer := t.produce()
	first, err := t.await(ctx, producer, int64(leadInSegments*t.segment))
	if err != nil {
		return 0, err
	}
	cpuBefore, err := t.cpuTime()
	if err != nil {
		return 0, err
	}

	began := time.Now()
	last, err := t.await(ctx, producer, first.produced+int64(t.segments*t.segment))
	if err != nil {
		return 0, err
	}
	took := time.Since(began)
	cpuAfter, err := t.cpuTime()
	if err != nil {
		return 0, err
	}

	reply, err := producer.Stop(ctx)
	if err != nil {
		return 0, err
	}
	if reply.Int("failed") != 0 {
		return 0, fmt.Errorf("the producer of %s has failed: %v", t.name, reply)
	}
	window := progress{produced: last.produced - first.produced, uploaded: last.uploaded - first.uploaded}
	t.windows = append(t.windows, window)
	t.cpu = append(t.cpu, (cpuAfter-cpuBefore).Seconds()/(float64(window.produced)/(1<<30)))
	return float64(window.produced) / (1 << 20) / took.Seconds(), t.settle(ctx)
}

// cpuTime returns what the broker and the topic's daemon have used. Unlike the throughput, that does
// not include the client and the store, which share the cores.
func (t *producerTopic) cpuTime() (time.Duration, error) {
	ofBroker, err := usageOf(t.broker.Broker.PID())
	if err != nil || t.dir.d == nil {
		return ofBroker.cpu, err
	}

	pid, err := t.dir.d.PID(daemon.Serves)
	if err != nil {
		return 0, err
	}
	ofDaemon, err := usageOf(pid)
	return ofBroker.cpu + ofDaemon.cpu, err
}

// await returns once the broker has acknowledged the given bytes. It polls, because the client
// would wake a waiting thread for each record.
func (t *producerTopic) await(ctx context.Context, producer *kafkaserver.Call, bytes int64) (p progress, err error) {
	err = until(ctx, 20*time.Millisecond, func() (bool, error) {
		if producer.Ended() {
			reply, err := producer.Wait(ctx)
			return false, joined(fmt.Errorf("the producer of %s has ended: %v", t.name, reply), err)
		}
		records, err := producer.Progress(ctx)
		p.produced = records * int64(t.record)
		return p.produced >= bytes, err
	})
	if t.sink != nil {
		p.uploaded = t.sink.discarded.Load()
	}
	return p, err
}

// settle waits for the uploads of the sealed segments, deletes those segments, and flushes the
// disk. Nothing is then left that could disturb the next side.
func (t *producerTopic) settle(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, drainTimeout, fmt.Errorf("the segments of %s were not uploaded and deleted within %v", t.name, drainTimeout))
	defer cancel()
	paths, err := t.sealedSegments(t.dir.path)
	if err != nil {
		return err
	}
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil {
			return err
		}
		t.due += info.Size()
	}
	if err := t.drain(ctx); err != nil {
		return err
	}
	const highWatermark = "offset=-1"
	if _, err := t.broker.Do(ctx, "trim", "topic="+t.name, highWatermark); err != nil {
		return err
	}
	err = until(ctx, 20*time.Millisecond, func() (bool, error) {
		left, err := filepath.Glob(filepath.Join(t.dir.path, t.name+"-0", "*.log*")) // also *.log.deleted
		return len(left) == 1, err
	})
	unix.Sync()
	return err
}

// drain waits until all sealed segments are uploaded.
func (t *producerTopic) drain(ctx context.Context) error {
	if t.sink == nil {
		return nil
	}
	err := until(ctx, 50*time.Millisecond, func() (bool, error) {
		bytes, err := t.completed(ctx)
		return int64(bytes) >= t.due, err
	})
	if err != nil {
		return fmt.Errorf("%w; tierfs' last lines:\n%s", err, t.dir.d.Log().Tail(10))
	}
	return nil
}

// sealedSegments returns the paths of the sealed segments below root, oldest first.
func (t *producerTopic) sealedSegments(root string) ([]string, error) {
	dir := filepath.Join(root, t.name+"-0")
	paths, err := filepath.Glob(filepath.Join(dir, "*.log"))
	if len(paths) == 0 {
		return nil, errors.Join(err, fmt.Errorf("%s has no segment", dir))
	}
	return paths[:len(paths)-1], nil
}

// uploadedShare returns the bytes uploaded per byte produced during the last measurements.
func (t *producerTopic) uploadedShare(measurements int) float64 {
	var total progress
	for _, window := range t.windows[len(t.windows)-measurements:] {
		total.produced += window.produced
		total.uploaded += window.uploaded
	}
	return float64(total.uploaded) / float64(total.produced)
}
