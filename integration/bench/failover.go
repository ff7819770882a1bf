package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/rig"
)

const (
	failoverBrokers    = 3
	failoverPartitions = 1000
)

// failoverRows compares how fast the other brokers take over the partitions of a broker that stops.
// Every broker has a replica of every partition.
func failoverRows(ctx context.Context, b bench) ([]row, error) {
	what := fmt.Sprintf("Failover of %d partitions between three brokers", b.scaled(failoverPartitions))
	templates := []row{{what: what, unit: "partitions/s", goal: "0.8"}}
	return compareWithNative(ctx, b.rounds, templates, b.runFailover, writeback, bareFUSE) // replicated data has writeback
}

// runFailover measures from the signal that stops a broker until it leads no partition, and every
// partition has accepted a new record. A killed broker would only add the controller's session timeout.
func (b bench) runFailover(ctx context.Context, writes string) (speed []float64, err error) {
	options, err := b.lifecycleOptions(writes)
	if err != nil {
		return nil, err
	}
	options.Controller = map[string]string{"broker.session.timeout.ms": "60000"} // the cores are overloaded
	defer func() { err = errors.Join(err, b.removeData()) }()
	if writes == bareFUSE {
		options.BackingDirs = map[int]string{}
		for node := 1; node <= failoverBrokers; node++ {
			dir := filepath.Join(options.Root, fmt.Sprint("fuse-", node))
			options.BackingDirs[node] = filepath.Join(dir, "data")
			unmount, mountErr := mountBareFUSE(ctx, filepath.Join(dir, "backing"), options.BackingDirs[node])
			if mountErr != nil {
				return nil, mountErr
			}
			defer func() { err = errors.Join(err, unmount()) }()
		}
	}

	c, err := rig.NewCluster(failoverBrokers, options)
	if err != nil {
		return nil, err
	}
	defer func() {
		killed := c.Each(func(r *rig.Rig) error { return r.Broker.Kill() })
		err = errors.Join(err, killed, c.Close())
	}()
	if err := c.Up(ctx); err != nil {
		return nil, err
	}

	l, err := newLifecycle(c.Nodes[0], b.scaled(failoverPartitions), failoverBrokers)
	if err != nil {
		return nil, err
	}
	defer l.client.Close()
	if err := errors.Join(l.create(ctx, nil), l.produce(ctx)); err != nil {
		return nil, err
	}

	unix.Sync()
	began := time.Now()
	var stopping errgroup.Group
	stopping.Go(l.Broker.Stop)
	err = errors.Join(l.ledByOthers(ctx, 1), l.produce(ctx))
	speed = []float64{float64(l.partitions) / time.Since(began).Seconds()}
	return speed, errors.Join(err, stopping.Wait())
}

// ledByOthers waits until a broker leads no partition.
func (l lifecycle) ledByOthers(ctx context.Context, node int32) error {
	return until(ctx, adminPoll, func() (bool, error) {
		topics, err := kadm.NewClient(l.client).ListTopics(ctx, lifecycleTopic)
		partitions := topics[lifecycleTopic].Partitions.Sorted()
		isLeader := slices.ContainsFunc(partitions, func(p kadm.PartitionDetail) bool { return p.Leader == node })
		return err == nil && len(partitions) == l.partitions && !isLeader, nil
	})
}
