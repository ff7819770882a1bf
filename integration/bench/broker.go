package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/tierfs/tierfs/integration/internal/binaries"
	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// lastRelease is the version that some groups compare with, and lastReleaseCommit its
// commit.
const (
	lastRelease       = "0.10.0"
	lastReleaseCommit = "563c3852"
)

// segmentBytes makes segments small enough that a round seals some, and large enough that sealing
// is rare.
const segmentBytes = 64 << 20

// localTopics is the rule that keeps some topics out of the store.
const localTopics = "[[retention.topic]]\nname = \"local*\"\ntiered_storage = false\n"

// brokerSettings are those of the measured brokers, in addition to those of [kafkaserver.Broker].
var brokerSettings = map[string]string{
	"log.segment.bytes":                       fmt.Sprint(segmentBytes),
	"log.flush.offset.checkpoint.interval.ms": "1000",
}

// ofLastRelease returns b with the binary of the last release.
func (b bench) ofLastRelease(ctx context.Context) (bench, error) {
	return b.ofRelease(ctx, lastRelease, lastReleaseCommit)
}

func (b bench) ofRelease(ctx context.Context, version, commit string) (_ bench, err error) {
	b.binary, err = b.built.Get(ctx, binaries.Commit(commit))
	if err != nil {
		return b, fmt.Errorf("tierfs %s is built from commit %s, so this group needs a Git clone that is not shallow: %w", version, commit, err)
	}
	return b, nil
}

// brokerRig returns a running broker on a mount, or on a plain directory if binary is empty. mount
// contains lines of [mount], and settings contains further tables other than [retention].
func brokerRig(ctx context.Context, install kafkaserver.Install, root, binary string, store rig.Store, mount, settings string) (*rig.Rig, error) {
	r, err := rig.New(rig.Options{
		Install: install, Root: root, Binary: binary, Store: store, Mount: withWriteback(mount), Broker: brokerSettings, Measured: true, Heap: "1g",
		Settings: "[retention]\ndelete_grace = \"1 s\"\n" + settings,
	})
	if err != nil {
		return nil, err
	}
	if err := r.Up(ctx); err != nil {
		return nil, joined(err, r.Close())
	}
	return r, nil
}

// sharedBroker is one broker with a log directory for each side. All sides then run on the same
// compiled code. Separate JVMs would differ by chance, which no control could reveal.
type sharedBroker struct {
	*rig.Rig
	b      bench
	native *logDir
}

// logDir is a log directory of a sharedBroker.
type logDir struct {
	binary   string
	store    rig.Store
	sink     *sink  // of the store, if it is one
	writes   string // the write mode, or bareFUSE
	settings string // further tables other than [retention]

	// withSharedBroker sets these. The native directory has only a path, and bareFUSE no daemon.
	path, backingDir string
	d                *daemon.Daemon
}

// withSharedBroker starts a broker on the mounts and on a native directory, and calls rows.
func (b bench) withSharedBroker(ctx context.Context, mounts []*logDir, rows func(sharedBroker) ([]row, error)) (_ []row, err error) {
	root := filepath.Join(b.root, "broker")
	native := &logDir{path: filepath.Join(root, "data")}
	paths := []string{native.path}
	for i, m := range mounts {
		unmount, mountErr := m.mount(ctx, filepath.Join(b.root, fmt.Sprint("mount-", i)))
		if mountErr != nil {
			return nil, mountErr
		}
		defer func() { err = joined(err, unmount()) }()
		paths = append(paths, m.path)
	}
	settings := maps.Clone(brokerSettings)
	settings["log.dirs"] = strings.Join(paths, ",")
	// The data of one side must be deleted before the next side runs.
	settings["log.retention.check.interval.ms"] = "100"
	settings["log.segment.delete.delay.ms"] = "0"
	settings["replica.fetch.backoff.ms"] = "50" // shortens the move of a new topic
	r, err := rig.New(rig.Options{Install: b.install, Root: root, Broker: settings, TLS: true, Measured: true, Heap: "1g"})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Broker.Kill(), r.Close()) }()
	if err := r.Up(ctx); err != nil {
		return nil, err
	}
	return rows(sharedBroker{Rig: r, b: b, native: native})
}

// mount creates the directories and the settings of a mount, and mounts it.
func (m *logDir) mount(ctx context.Context, root string) (unmount func() error, err error) {
	m.path = filepath.Join(root, "view")
	m.backingDir = filepath.Join(root, "data")
	if m.writes == bareFUSE {
		return mountBareFUSE(ctx, m.backingDir, m.path)
	}

	if err := errors.Join(os.MkdirAll(m.path, 0o755), os.MkdirAll(m.backingDir, 0o755)); err != nil {
		return nil, err
	}
	m.d, err = daemon.New(daemon.Options{
		Binary: m.binary, Dir: root, BackingDir: m.backingDir, Mountpoint: m.path, Mount: writesSetting(m.writes),
		Settings: m.store.Settings + "[retention]\ndelete_grace = \"1 s\"\n" + localTopics + m.settings,
		Env:      append([]string{"TIERFS_STORE_SHARE=off"}, m.store.Env...), // there are no replicas to share with
	})
	if err != nil {
		return nil, err
	}
	if err := m.d.Start(ctx); err != nil {
		return nil, joined(err, m.d.Close())
	}
	return m.d.Close, nil
}

// create creates a topic in a log directory. args are those of the client's request "create".
func (s sharedBroker) create(ctx context.Context, dir *logDir, topic string, args ...string) error {
	if _, err := s.Do(ctx, "create", append(args, "topic="+topic)...); err != nil {
		return err
	}
	_, err := s.Do(ctx, "move", "topic="+topic, "dir="+dir.path)
	return err
}

// The JIT compilers count as settled once they need less than this share of a core. They never
// become completely idle, so a warm-up also has a time limit.
const (
	settledShare = 0.1
	warmUpLimit  = 25 * time.Second
)

// warmUp repeats some work until the JIT compilers of the broker and of the client have settled.
func (b bench) warmUp(ctx context.Context, r *rig.Rig, work func(context.Context) (float64, error)) error {
	for began := time.Now(); ; {
		before := compilerTime(r.Broker.PID()) + compilerTime(r.Client.PID())
		lap := time.Now()
		if _, err := work(ctx); err != nil {
			return fmt.Errorf("warm-up: %w", err)
		}
		compiling := compilerTime(r.Broker.PID()) + compilerTime(r.Client.PID()) - before
		share := compiling.Seconds() / time.Since(lap).Seconds()
		if b.quick || share < settledShare || time.Since(began) > warmUpLimit {
			fmt.Fprintf(os.Stderr, "warm-up of %v; the JIT compilers last used %.0f%% of a core\n", time.Since(began).Round(time.Second), 100*share)
			return nil
		}
	}
}

// compilerTime returns the CPU time of a JVM's compiler threads. It ignores threads that have
// ended.
func compilerTime(pid int) (total time.Duration) {
	const (
		userTime, systemTime = 11, 12 // fields after the thread's name
		tick                 = 10 * time.Millisecond
	)
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid)) // the pattern is valid
	for _, path := range threads {
		stat, err := os.ReadFile(path)
		_, rest, isCompiler := strings.Cut(string(stat), " CompilerThre) ")
		if err != nil || !isCompiler {
			continue
		}
		for _, field := range strings.Fields(rest)[userTime : systemTime+1] {
			ticks, _ := strconv.Atoi(field) // the kernel writes numbers
			total += time.Duration(ticks) * tick
		}
	}
	return total
}

// rate returns the MiB/s of a reply of the client.
func rate(reply kafkaserver.Reply) float64 {
	return float64(reply.Int("bytes")) / (1 << 20) / reply.Duration("ms").Seconds()
}

// produced creates a topic with the given number of 1 KiB records.
func produced(ctx context.Context, r *rig.Rig, topic string, records int) error {
	if _, err := r.Do(ctx, "create", "topic="+topic, "min=1024", "max=1024"); err != nil {
		return err
	}
	_, err := r.Do(ctx, "produce", "topic="+topic, fmt.Sprint("records=", records), "batch=262144")
	return err
}

// evict leaves nothing of topics on the disk but their active segments.
func evict(ctx context.Context, r *rig.Rig, topics string) error {
	if err := r.Checkpointed(ctx); err != nil {
		return err
	}
	_, err := r.Daemon.Do(ctx, "evict", "--all", "--topic", topics, r.View())
	return err
}
