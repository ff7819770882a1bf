package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/integration/internal/rig"
)

const (
	replicaBytes   = 2 << 30
	replicaSegment = 128 << 20
	replicaRecord  = 64 << 10
)

// replicaRun is a cluster of two brokers. Only the first one has the topic.
type replicaRun struct {
	c      *rig.Cluster
	tiered bool   // the brokers are on mounts, and the topic is evicted
	plan   string // path of the seeding plan; if empty, Kafka copies everything
}

// replicaRows compares how long a second broker takes to get a 2 GiB partition in sync: seeded from
// the store, or copied by Kafka from plain directories or from evicted segments.
func replicaRows(ctx context.Context, b bench) (rows []row, err error) {
	seeded, err := newReplicaRun(ctx, b, "seeded")
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, seeded.c.Close()) }()
	for _, name := range []string{"native", "evicted"} {
		row, err := seeded.against(ctx, b, name)
		rows = append(rows, row)
		if err != nil {
			return rows, err
		}
	}
	return rows, nil
}

// against compares a seeded replica with one that Kafka copies.
func (r *replicaRun) against(ctx context.Context, b bench, name string) (result row, err error) {
	copied, err := newReplicaRun(ctx, b, name)
	if err != nil {
		return row{}, err
	}
	defer func() { err = joined(err, copied.c.Close()) }()
	return compare(ctx, b.rounds, "Time until a new replica of 2 GiB is in sync", "s", "at most 0.05", side{name: "seeded", run: r.run}, side{name: "copied from " + name + " segments", run: copied.run})
}

func newReplicaRun(ctx context.Context, b bench, name string) (r *replicaRun, err error) {
	root := filepath.Join(b.root, "replica-"+name)
	o := rig.Options{Install: b.install, Root: root, Measured: true, Heap: "512m"}
	r = &replicaRun{tiered: name != "native"}
	if r.tiered {
		bucket, err := b.bucket()
		if err != nil {
			return nil, err
		}
		o.Binary = b.binary
		o.Store = rig.FS(bucket)
		o.Settings = "[retention]\ndefault_local_retention_size = \"0\"\n"
	}
	if name == "seeded" {
		o.Store.Env = append(o.Store.Env, "TIERFS_STORE_SHARE=auto")
		o.Settings += "[housekeeping]\nmanifest_upload_interval = \"1 s\"\n"
		r.plan = filepath.Join(b.root, "plan.json")
		if err := os.WriteFile(r.plan, []byte(`{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1,2]}]}`), 0o600); err != nil {
			return nil, err
		}
	}
	r.c, err = rig.NewCluster(2, o)
	if err != nil {
		return nil, err
	}
	if err = r.fill(ctx, b); err != nil {
		err = joined(err, r.c.Close())
	}
	return r, err
}

// fill starts the brokers and produces the topic to the first one.
func (r *replicaRun) fill(ctx context.Context, b bench) error {
	if err := r.c.Up(ctx); err != nil {
		return err
	}
	first := r.c.Nodes[0]
	for _, request := range [][]string{
		{"create", "topic=t", "brokers=1", fmt.Sprint("min=", replicaRecord), fmt.Sprint("max=", replicaRecord), fmt.Sprint("config.segment.bytes=", b.scaled(replicaSegment))},
		{"produce", "topic=t", fmt.Sprint("records=", b.scaled(replicaBytes/replicaRecord)), "batch=1048576"},
	} {
		if _, err := first.Do(ctx, request[0], request[1:]...); err != nil {
			return err
		}
	}
	if !r.tiered {
		return nil
	}
	if err := first.Checkpointed(ctx); err != nil {
		return err
	}
	if _, err := first.Daemon.Do(ctx, "evict", "--all", first.View()); err != nil {
		return err
	}
	if r.plan == "" {
		return nil
	}
	return until(ctx, 100*time.Millisecond, func() (bool, error) { // waits for the partition's manifest
		result, err := r.c.Nodes[1].Daemon.Run(ctx, "plant", "--dry-run", "--reassignment", r.plan, r.c.Nodes[1].View())
		return err == nil && result.Code == 0, err
	})
}

// run gives the second broker the partition and returns after how many seconds it is in sync. Then
// the broker loses it again.
func (r *replicaRun) run(ctx context.Context) (float64, error) {
	first, second := r.c.Nodes[0], r.c.Nodes[1]
	began := time.Now()
	if r.plan != "" {
		if _, err := second.Daemon.Do(ctx, "plant", "--reassignment", r.plan, second.View()); err != nil {
			return 0, err
		}
	}
	if _, err := first.Do(ctx, "reassign", "topic=t", "brokers=1,2"); err != nil {
		return 0, err
	}
	took := time.Since(began).Seconds()
	if _, err := first.Do(ctx, "reassign", "topic=t", "brokers=1"); err != nil {
		return 0, err
	}
	return took, until(ctx, 100*time.Millisecond, func() (bool, error) {
		left, err := filepath.Glob(filepath.Join(second.View(), "t-0*"))
		return len(left) == 0, err
	})
}
