package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/rig"
)

const (
	attachPartitions = 100
	attachSegments   = 100 // of each partition, with one record each
)

// attachBench measures the attach of a topic with many segments to a new cluster, and its floors.
type attachBench struct {
	bench
	partitions int

	// These have the seconds of each round.
	attach, requests, writing, plain, plainAgain, mounted []float64
}

// attachRows compares an attach with the work that Kafka and the store must do for it. Each segment
// needs a durable reference before Kafka may load it, so the two parts add up.
//
// Each measurement starts its own broker, as a recovery does. A round therefore takes two minutes,
// and the group has half the usual rounds and no warm-up. The control is Kafka's loading without
// tierfs.
func attachRows(ctx context.Context, b bench) (_ []row, err error) {
	a := &attachBench{bench: b, partitions: b.scaled(attachPartitions)}
	defer func() { err = joined(err, removePartitions(b.root)) }()
	steps := []func(context.Context) error{a.useStore, a.loadPlain, a.loadMounted, a.loadPlainAgain}
	for range max(1, b.rounds/2) {
		for _, step := range steps {
			if err := step(ctx); err != nil {
				return nil, err
			}
		}
		slices.Reverse(steps)
	}
	return a.rows(), nil
}

func (a *attachBench) rows() []row {
	what := fmt.Sprintf("Attach of %s segments", humanize.Comma(int64(a.partitions*attachSegments)))
	c := comparison{
		what: what, unit: "s",
		sides: []side{
			{name: "tierfs attach", goal: "at most 1.5"},
			{name: "floor (the store's requests, writing the files, and Kafka's loading through a mount)"},
			{name: "the store's requests, and Kafka's loading without tierfs"},
		},
		values:  [][]float64{a.attach, sumByRound(a.requests, a.writing, a.mounted), sumByRound(a.requests, a.plain)},
		control: ratios(a.plainAgain, a.plain),
	}
	const parts = "Parts of an attach, each measured alone"
	return append(c.againstLast(),
		row{what: parts, left: "the store's requests", unit: "s", lefts: a.requests},
		row{what: parts, left: "writing the files to a native directory", unit: "s", lefts: a.writing},
		row{what: parts, left: "Kafka's loading without tierfs", unit: "s", lefts: a.plain},
		row{what: parts, left: "Kafka's loading of local segments through a mount", unit: "s", lefts: a.mounted},
	)
}

// sumByRound adds up several measurements of the same rounds.
func sumByRound(parts ...[]float64) []float64 {
	sums := make([]float64, len(parts[0]))
	for _, part := range parts {
		for round, v := range part {
			sums[round] += v
		}
	}
	return sums
}

// newStore returns an empty store whose mounts share their objects.
func (a *attachBench) newStore() (rig.Store, error) {
	bucket, err := a.bucket()
	store := rig.FS(bucket)
	store.Env = append(store.Env, "TIERFS_STORE_SHARE=auto")
	return store, err
}

// withBroker calls f with a new cluster of one broker, which uses a plain directory if binary is empty.
func (a *attachBench) withBroker(ctx context.Context, binary string, store rig.Store, f func(*rig.Rig) error) (err error) {
	root, err := os.MkdirTemp(a.root, "attach-")
	if err != nil {
		return err
	}
	r, err := rig.New(rig.Options{
		Install: a.install, Root: root, Binary: binary, Store: store, Mount: writebackSetting, Measured: true, Heap: "1g",
		Broker: map[string]string{ // Kafka's defaults
			"log.retention.check.interval.ms": "300000", "replica.high.watermark.checkpoint.interval.ms": "5000",
			"log.flush.offset.checkpoint.interval.ms": "60000", "log.flush.start.offset.checkpoint.interval.ms": "60000",
		},
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Broker.Kill(), r.Close()) }() // a clean shutdown would fsync every segment
	if err := r.Up(ctx); err != nil {
		return err
	}
	return f(r)
}

// timeInto appends the seconds that f takes on a disk without dirty pages.
func timeInto(seconds *[]float64, f func() error) error {
	unix.Sync()
	began := time.Now()
	err := f()
	*seconds = append(*seconds, time.Since(began).Seconds())
	return err
}

// useStore fills a new store, and times an attach from it and then the same requests alone.
func (a *attachBench) useStore(ctx context.Context) error {
	store, err := a.newStore()
	if err != nil {
		return err
	}
	if err := archive(ctx, a.bench, store, a.partitions); err != nil {
		return err
	}
	attach := func(r *rig.Rig) error { return a.attachArchive(ctx, r, store) }
	if err := a.withBroker(ctx, a.binary, store, attach); err != nil {
		return err
	}
	if err := checkUnread(store); err != nil {
		return err
	}
	return a.sendRequests(ctx, store)
}

// attachArchive times the command, which returns when it has verified all partitions.
func (a *attachBench) attachArchive(ctx context.Context, r *rig.Rig, store rig.Store) error {
	err := timeInto(&a.attach, func() error {
		_, err := r.Daemon.Do(ctx, "attach", "--from", store.URL(), "--bootstrap-server", r.Bootstrap(), "--accept-loss", r.View())
		return err
	})
	if err != nil {
		return err
	}
	return a.awaitOffsets(ctx, r)
}

// removePartitions deletes the topic's directories below root in parallel, because a disk with the
// mount option discard makes each unlink wait. It must not run between the measurements: ext4 without
// a journal creates files slowly for a minute after many were deleted.
func removePartitions(root string) error {
	var g errgroup.Group
	g.SetLimit(32)
	err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.IsDir() || !strings.HasPrefix(e.Name(), archiveTopic+"-") {
			return err
		}
		g.Go(func() error { return os.RemoveAll(path) })
		return fs.SkipDir
	})
	return joined(err, g.Wait())
}
