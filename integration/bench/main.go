// Bench takes the measurements in docs/reference/benchmarks.md: the overhead of the mount for a
// broker, compared with the same disk without tierfs, and how well tierfs uses its store. It prints
// a Markdown table. The sides of a row alternate, and their ratio has a confidence interval and a
// control.
//
// It works in a temporary directory and leaves nothing behind, even when it is interrupted.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/binaries"
	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/loopdisk"
)

// bench is what the groups of rows share.
type bench struct {
	install kafkaserver.Install
	built   *binaries.Dir
	root    string // for everything that a group writes
	binary  string // path of tierfs; if empty, tierfs is built
	rounds  int
	quick   bool // smoke test: an eighth of each scalable size
	// segments is the number of segments in the group "scale". disk is a file that keeps them
	// between runs; if it is empty, they are recreated.
	segments int
	disk     string
	peers    peerBinaries
	sides    []string // of the groups that compare with peers; empty selects all
	iggy     string   // the path of a real Iggy server, or ""
	seed     uint64   // of the unlucky store
}

// scaled returns n, reduced for a quick run.
func (b bench) scaled(n int) int {
	if b.quick {
		return n / 8
	}
	return n
}

// bucket makes an empty directory for the embedded store.
func (b bench) bucket() (string, error) { return os.MkdirTemp(b.root, "bucket-") }

// defaultGroups run unless others are named. Together they must take less than 15 minutes on two
// cores.
const defaultGroups = "producer,cold-consumer,cold-scan,cold-small"

// coldFio selects the coldFioGroups: fio's cold reads from a store of the usual speed.
const (
	coldFio       = "cold-fio"
	coldFioGroups = "cold-scan,cold-direct,cold-readers,cold-random,cold-small"
)

// A group is a set of rows that share their set-up.
type group struct {
	name string
	rows func(context.Context, bench) ([]row, error)
}

// groups back the statements of the manual, which has the figures of some of them.
var groups = []group{
	{"producer", producerRows},
	{"cold-consumer", coldConsumerRows},
	{"cold-scan", coldScanRows},
	{"cold-direct", coldDirectRows},
	{"cold-readers", coldReadersRows},
	{"cold-random", coldRandomRows},
	{"cold-large", coldLargeRows},
	{"cold-small", coldSmallRows},
	{"cold-release", coldReleaseRows},
	{"cold-kafka", coldKafkaRows},
	{"cold-kafka-wide", coldKafkaWideRows},
	{"cold-kafka-widest", coldKafkaWidestRows},
	{"cold-kafka-share", coldKafkaShareRows},
	{"cold-unlucky", unluckyRows},
	{"cold-unlucky-consumer", unluckyConsumerRows},
	{"iggy-start", iggyStartRows},
	{"iggy-peer", iggyPeerRows},
	{"producer-backup", producerBackupRows},
	{"producer-release", producerReleaseRows},
	{"producer-unpaced", producerUnpacedRows},
	{"producer-modes", producerModesRows},
	{"lifecycle", lifecycleRows},
	{"failover", failoverRows},
	{"local-consumer", localConsumerRows},
	{"commands", commandRows},
	{"evict-scaling", evictScalingRows},
	{"fio", fioRows},
	{"page-cache", pageCacheRows},
	{"upload-backlog", uploadBacklogRows},
	{"disk-backlog", diskBacklogRows},
	{"disk-distant", distantProducerRows},
	{"disk-distant-backlog", distantBacklogRows},
	{"disk-distant-recovery", distantRecoveryRows},
	{"disk-backfill", diskBackfillRows},
	{"disk-idle", diskIdleRows},
	{"disk-fast", diskFastRows},
	{"disk-partitions", diskPartitionsRows},
	{"disk-requests", diskRequestsRows},
	{"disk-rolling", diskRollingRows},
	{"disk-unpaced", diskUnpacedRows},
	{"disk-cases", diskCasesRows},
	{"disk-reads", diskReadsRows},
	{"digest-memory", digestMemoryRows},
	{"metadata-fsync", metadataFsyncRows},
	{"cold-parallel", coldParallelRows},
	{"cold-saturated", saturatedRows},
	{"cold-cached", cachedRows},
	{"cold-partitions", coldPartitionsRows},
	{"cold-wide", coldWideRows},
	{"cold-times", coldTimesRows},
	{"cold-backfill", backfillRows},
	{"cold-outage", outageRows},
	{"cold-many-consumers", manyConsumersRows},
	{"serve-consumer", serveConsumerRows},
	{"serve-backfill", serveBackfillRows},
	{"serve-unlucky", serveUnluckyRows},
	{"serve-tails", serveTailRows},
	{"serve-memory", serveMemoryRows},
	{"serve-delay", serveDelayRows},
	{"serve-idle", serveIdleRows},
	{"memory", memoryRows},
	{"attach-memory", attachMemoryRows},
	{"backup", backupCostRows},
	{"attach", attachRows},
	{"scale", largeRows},
	{"scale-open", openSegmentRows},
	{"cluster-size", clusterSizeRows},
	{"cluster-recovery", clusterRecoveryRows},
	{"broker-segments", brokerSegmentsRows},
}

// helpers are the subcommands that this program runs as child processes, by first argument.
var helpers = map[string]func(args []string) error{
	"reader":   reader,
	"opener":   opener,
	"sink":     runSink,
	"loopback": serveLoopback,
	"disk":     func(args []string) error { return loopdisk.ServeCloud(args[0]) },
}

func main() {
	iggyserver.Main()
	if len(os.Args) > 1 && helpers[os.Args[1]] != nil {
		if err := helpers[os.Args[1]](os.Args[2:]); err != nil {
			fmt.Fprintf(os.Stderr, "bench %s: %v\n", os.Args[1], err)
			os.Exit(1)
		}
		return
	}
	var b bench
	flag.IntVar(&b.rounds, "rounds", 6, "counted rounds of each row; noisy rows run a multiple of this number")
	flag.BoolVar(&b.quick, "quick", false, "less data and no warm-up of the JVMs, to see that a group runs; the numbers mean little")
	flag.StringVar(&b.binary, "binary", "", "the tierfs to measure; built from this module when empty")
	only := flag.String("only", defaultGroups, "comma-separated groups of rows, or all: "+groupNames())
	flag.StringVar(&b.disk, "disk", "", "a file that keeps the segments of the group scale, so that they need not be made again")
	flag.IntVar(&b.segments, "segments", 1_000_000, "remote segments of the group scale, and the most of broker-segments; -quick uses an eighth")
	flag.StringVar(&b.peers.juiceFS, "juicefs", "", "the binary of JuiceFS; not run when empty")
	flag.StringVar(&b.peers.geeseFS, "geesefs", "", "the binary of GeeseFS; not run when empty")
	flag.StringVar(&b.peers.mountpointS3, "mountpoint-s3", "", "the binary of mountpoint-s3; not run when empty")
	flag.StringVar(&b.iggy, "iggy", "", "the binary of an Iggy server; iggy-start runs the simulator when empty, and iggy-peer needs one with tiered storage")
	sides := flag.String("sides", "", "run only these comma-separated sides of cold-scan, cold-direct, cold-readers, cold-random, cold-large and cold-unlucky: "+strings.Join(sideNames(), ", "))
	flag.Uint64Var(&b.seed, "seed", 1, "the seed of the unlucky store")
	flag.Parse()
	b.sides = splitList(*sides)
	b.segments = b.scaled(b.segments)
	if flag.NArg() > 0 {
		fmt.Fprintf(os.Stderr, "bench: unexpected argument %q; select groups with -only, or with `make bench GROUPS=a,b`\n", flag.Arg(0))
		os.Exit(2)
	}
	if b.rounds < 1 {
		fmt.Fprintln(os.Stderr, "bench: -rounds must be at least 1")
		os.Exit(2)
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, b, *only)
	cancel()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, b bench, only string) (err error) {
	selected, err := selectGroups(only)
	if err != nil {
		return err
	}
	if err := joined(b.checkSides(), b.peers.check(ctx)); err != nil {
		return err
	}
	b.install, err = kafkaserver.Locate()
	if err != nil {
		return err
	}
	machine, err := describe(ctx)
	if err != nil {
		return err
	}
	b.root, err = os.MkdirTemp("", "tierfs-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(b.root)) }()
	b.built, err = binaries.Open()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.built.Close()) }()
	if b.binary == "" {
		b.binary, err = b.built.Get(ctx, binaries.Release)
		if err != nil {
			return err
		}
	}
	all, failed := b.measure(ctx, selected)
	fmt.Printf("%s%s\n\n", machine, b.peers.notRun(all))
	return joined(table(os.Stdout, all), failed)
}

// selectGroups returns the groups of a list that is separated by commas or spaces, in its order. The
// empty list selects the default groups.
func selectGroups(only string) (selected []group, err error) {
	names := splitList(only)
	if len(names) == 0 {
		names = splitList(defaultGroups)
	}
	if slices.Equal(names, []string{"all"}) {
		return groups, nil
	}
	for alias, members := range map[string]string{coldFio: coldFioGroups, cloudDisk: cloudDiskGroups} {
		if i := slices.Index(names, alias); i >= 0 {
			names = slices.Replace(names, i, i+1, splitList(members)...)
		}
	}
	for _, name := range names {
		i := slices.IndexFunc(groups, func(g group) bool { return g.name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no group %q; select all, or some of: %s", name, groupNames())
		}
		selected = append(selected, groups[i])
	}
	return selected, nil
}

// splitList splits a list at commas and spaces.
func splitList(list string) []string { return strings.Fields(strings.ReplaceAll(list, ",", " ")) }

func groupNames() string {
	names := []string{coldFio, cloudDisk}
	for _, group := range groups {
		names = append(names, group.name)
	}
	return strings.Join(names, ", ")
}

// measure returns the rows of the groups that succeed, and the errors of the others. A failure does
// not end the run, because the remaining groups may take an hour.
func (b bench) measure(ctx context.Context, selected []group) (all []row, failed error) {
	for _, group := range selected {
		if ctx.Err() != nil {
			return all, errors.Join(failed, context.Cause(ctx))
		}
		began := time.Now()
		rows, err := group.rows(ctx, b)
		err = joined(err, b.removeData())
		fmt.Fprintf(os.Stderr, "measured: %s, in %v\n", group.name, time.Since(began).Round(time.Second))
		if err != nil {
			fmt.Fprintf(os.Stderr, "failed: %s: %v\n", group.name, err)
			failed = errors.Join(failed, fmt.Errorf("%s: %w", group.name, err))
			continue
		}
		all = append(all, rows...)
		failed = errors.Join(failed, table(os.Stderr, rows))
		for _, r := range rows {
			if r.invalid != "" {
				failed = errors.Join(failed, fmt.Errorf("%s: %s: %s", group.name, r.what, r.invalid))
			}
		}
	}
	return all, failed
}

// removeData deletes the files that a group has written. The data of all groups together takes tens
// of GiB, and a full disk spoils the measurements of later groups.
func (b bench) removeData() error {
	entries, err := os.ReadDir(b.root)
	for _, entry := range entries {
		if path := filepath.Join(b.root, entry.Name()); path != b.binary {
			err = joined(err, os.RemoveAll(path))
		}
	}
	unix.Sync() // the deletions would otherwise slow the next group
	return err
}

// joined is errors.Join that keeps a lone error as it is.
func joined(a, b error) error {
	if b == nil {
		return a
	}
	return errors.Join(a, b)
}
