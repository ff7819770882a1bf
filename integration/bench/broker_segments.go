package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/internal/testutil/tiertest"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// agedPartitions is the number of partitions in the group "broker-segments".
const agedPartitions = 20

// brokerSegmentsRows measures what evicted segments cost a real Kafka. It uses fewer than 100,000 if
// the machine's limits or the flag -segments require that.
func brokerSegmentsRows(ctx context.Context, b bench) (rows []row, err error) {
	most, err := mostBrokerSegments()
	if err != nil {
		return nil, err
	}
	most = min(most, b.segments)

	r, err := rig.New(rig.Options{Install: b.install, Root: filepath.Join(b.root, "broker"), Measured: true, Heap: "1g"})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Broker.Kill(), r.Close()) }()

	// The broker itself writes the files that identify its directory and the topic.
	if err := r.Up(ctx); err != nil {
		return nil, err
	}
	if _, err := r.Do(ctx, "create", "topic=t", fmt.Sprint("partitions=", agedPartitions)); err != nil {
		return nil, err
	}
	aged := agedBroker{b: b, broker: r.Broker, dir: r.BackingDir, template: r.BackingDir + ".template"}
	if err := errors.Join(r.Broker.Stop(), os.Rename(aged.dir, aged.template)); err != nil {
		return nil, err
	}

	for _, segments := range slices.Compact([]int{0, min(b.scaled(10_000), most), min(b.scaled(100_000), most)}) {
		aged.segments = segments - segments%agedPartitions
		if err := aged.measure(ctx); err != nil {
			return nil, fmt.Errorf("%d segments: %w", aged.segments, err)
		}
	}
	return aged.rows, nil
}

// mostBrokerSegments returns the number of segments that the machine's limits allow a broker.
func mostBrokerSegments() (int, error) {
	const spare = 1000 // for the JVM itself
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err != nil {
		return 0, err
	}
	setting, err := os.ReadFile("/proc/sys/vm/max_map_count")
	if err != nil {
		return 0, err
	}
	var mappings int
	_, err = fmt.Sscan(string(setting), &mappings)
	return min(int(files.Max), mappings/2) - spare, err
}

// agedBroker is a broker whose log directory is generated again for each number of segments.
type agedBroker struct {
	b             bench
	broker        *kafkaserver.Broker
	dir, template string
	segments      int
	rows          []row
}

func (a *agedBroker) add(what, unit string, value float64) {
	what = fmt.Sprintf("Kafka with %d evicted segments: %s", a.segments, what)
	fmt.Fprintf(os.Stderr, "%s: %.2f %s\n", what, value, unit)
	a.rows = append(a.rows, row{what: what, unit: unit, lefts: []float64{value}})
}

// measure mounts a new directory, and starts and stops the broker on it.
func (a *agedBroker) measure(ctx context.Context) (err error) {
	bucket, err := a.b.bucket()
	if err != nil {
		return err
	}
	if err := a.generate(bucket); err != nil {
		return err
	}
	d, err := daemon.New(daemon.Options{
		Binary: a.b.binary, Dir: bucket + "-daemon", BackingDir: a.dir, Mount: writebackSetting, Settings: rig.FS(bucket).Settings,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, a.broker.Kill(), d.Close(), os.RemoveAll(a.dir)) }()
	if err := d.Start(ctx); err != nil {
		return err
	}

	if err := a.timed(ctx, d, "startup", func() error { return a.broker.Start(ctx) }); err != nil {
		return err
	}
	if err := a.inspect(ctx, d, "after the startup"); err != nil {
		return err
	}
	if err := a.timed(ctx, d, "first lookup of a time", func() error { return a.lookUpTime(ctx) }); err != nil {
		return err
	}
	if err := a.inspect(ctx, d, "after the lookup"); err != nil {
		return err
	}
	if err := a.timed(ctx, d, "shutdown", a.broker.Stop); err != nil {
		return err
	}
	_, err = os.Stat(filepath.Join(a.dir, ".kafka_cleanshutdown"))
	return err
}

// generate writes the log directory of a broker that has stopped cleanly.
func (a *agedBroker) generate(bucket string) error {
	plan := tiertest.Plan{Prefix: "tierfs", Partitions: agedPartitions, Segments: a.segments / agedPartitions, Bucket: bucket}
	if err := errors.Join(os.Mkdir(a.dir, 0o755), tiertest.Generate(a.dir, plan)); err != nil {
		return err
	}

	copied := []string{"meta.properties", ".kafka_cleanshutdown"}
	checkpoint := fmt.Appendf(nil, "0\n%d\n", agedPartitions)
	timeEntry := append(binary.BigEndian.AppendUint64(nil, uint64(time.Now().UnixMilli())), 0, 0, 0, 0)
	files := map[string][]byte{}
	for n := range agedPartitions {
		partition := fmt.Sprint("t-", n)
		copied = append(copied, filepath.Join(partition, "partition.metadata"))

		indexes, _ := filepath.Glob(filepath.Join(a.dir, partition, "*.timeindex")) // the pattern is valid
		for _, sealed := range indexes[:plan.Segments] {
			files[sealed] = timeEntry
		}
		for _, rolled := range indexes[1:] {
			files[strings.TrimSuffix(rolled, ".timeindex")+".snapshot"] = kafka.EmptySnapshot()
		}
		end, _, _ := segment.ParseBaseOffset(filepath.Base(indexes[plan.Segments]))
		checkpoint = fmt.Appendf(checkpoint, "t %d %d\n", n, end)
	}
	for _, name := range copied {
		content, err := os.ReadFile(filepath.Join(a.template, name))
		if err != nil {
			return err
		}
		files[filepath.Join(a.dir, name)] = content
	}

	for path, content := range files {
		if err := os.WriteFile(path, content, 0o644); err != nil {
			return err
		}
	}

	// A checkpoint counts only for the partitions that are older.
	return writeFiles(a.dir, map[string][]byte{"recovery-point-offset-checkpoint": checkpoint, "replication-offset-checkpoint": checkpoint})
}

// timed adds the rows of one step. On a busy machine, only its CPU times mean much.
func (a *agedBroker) timed(ctx context.Context, d *daemon.Daemon, what string, step func() error) error {
	brokerBefore, daemonBefore, err := a.cpuSeconds(ctx, d)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := step(); err != nil {
		return err
	}
	a.add(what, "s", time.Since(began).Seconds())

	brokerAfter, daemonAfter, err := a.cpuSeconds(ctx, d)
	a.add(what+", the broker's CPU time", "s", brokerAfter-brokerBefore)
	a.add(what+", the daemon's CPU time", "s", daemonAfter-daemonBefore)
	return err
}

// cpuSeconds returns two counters. The broker's includes all child processes that have ended, so
// that it continues when the broker exits.
func (a *agedBroker) cpuSeconds(ctx context.Context, d *daemon.Daemon) (ofBroker, ofDaemon float64, err error) {
	var ended unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_CHILDREN, &ended); err != nil {
		return 0, 0, err
	}
	cpu := time.Duration(ended.Utime.Nano() + ended.Stime.Nano())
	if a.broker.Process() != nil {
		running, err := usageOf(a.broker.PID())
		if err != nil {
			return 0, 0, err
		}
		cpu += running.cpu
	}

	ofDaemon, err = d.Metric(ctx, "process_cpu_seconds_total")
	return cpu.Seconds(), ofDaemon, err
}

// lookUpTime asks for a time after the last record, which makes Kafka map every time index.
func (a *agedBroker) lookUpTime(ctx context.Context) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(a.broker.Bootstrap()), kgo.RequestTimeoutOverhead(5*time.Minute))
	if err != nil {
		return err
	}
	defer client.Close()

	// A broker that has just started may not lead its partitions yet.
	return wait.Until(ctx, func() (bool, error) {
		offsets, err := kadm.NewClient(client).ListOffsetsAfterMilli(ctx, time.Now().UnixMilli(), "t")
		return err == nil && offsets.Error() == nil && len(offsets["t"]) == agedPartitions, nil
	})
}

// inspect adds the rows of the running broker and its daemon.
func (a *agedBroker) inspect(ctx context.Context, d *daemon.Daemon, when string) error {
	daemonHeap, err := d.LiveHeap(ctx)
	if err != nil {
		return err
	}
	a.add("the daemon's live heap "+when, "KiB", daemonHeap/(1<<10))

	pid := a.broker.PID()
	open, err := child.OpenFiles(pid, a.dir)
	if err != nil {
		return err
	}
	if len(open) < a.segments {
		return fmt.Errorf("the broker has opened only %d files:\n%s", len(open), a.broker.Log().Tail(20))
	}
	a.add("open files in the log directory "+when, "", float64(len(open)))

	// The histogram follows a full garbage collection, and ends with "Total OBJECTS BYTES".
	histogram, err := exec.CommandContext(ctx, "jcmd", fmt.Sprint(pid), "GC.class_histogram").Output()
	if err != nil {
		return fmt.Errorf("jcmd: %w: %s", err, histogram)
	}
	var objects, heap float64
	_, total, _ := strings.Cut(string(histogram), "\nTotal")
	if _, err := fmt.Sscan(total, &objects, &heap); err != nil {
		return fmt.Errorf("the total of jcmd's histogram: %w", err)
	}
	a.add("live heap "+when, "MiB", heap/(1<<20))

	mappings, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	a.add("memory mappings "+when, "", float64(bytes.Count(mappings, []byte("\n"))))
	return err
}
