package rig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/keystore"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// prefix returns the setting store.prefix.
func (s Store) prefix() string { return cmp.Or(s.Prefix, "tierfs") }

// await polls the catalog of the store, until missing returns "". An error of missing does not end
// the wait, because the mounts are changing the store.
func (s Store) await(ctx context.Context, missing func(*bucket.Bucket, *catalog.Catalog) (string, error)) (err error) {
	bare, prefix := s.Client, s.prefix()
	if bare == nil {
		dir, openErr := dirstore.Open(s.Root)
		if openErr != nil {
			return openErr
		}
		defer func() { err = errors.Join(err, dir.Close()) }()
		bare = dir
	}

	keys := keystore.New(keystore.Options{Store: bare, Prefix: prefix, SharePrefix: prefix, Settings: keystore.Settings{IdentityFile: s.Identity}})
	defer func() { err = errors.Join(err, keys.Close()) }()
	store := bucket.New(bare, keys)
	var what string
	var last error
	err = wait.Until(ctx, func() (bool, error) {
		var c *catalog.Catalog
		if c, last = catalog.Open(ctx, catalog.Options{Store: store, Prefix: prefix, SharePrefix: prefix}); last == nil {
			what, last = missing(store, c)
		}
		return last == nil && what == "", nil
	})
	if err != nil {
		return errors.Join(fmt.Errorf("the backup lacks %s: %w", what, err), last)
	}
	return nil
}

// AwaitRecords waits until the backup of a cluster has a topic's partitions up to the given offsets.
func (s Store) AwaitRecords(ctx context.Context, cluster, topic string, ends map[int32]int64) error {
	return s.await(ctx, func(_ *bucket.Bucket, c *catalog.Catalog) (string, error) {
		for partition, end := range ends {
			name := topic + "-" + strconv.Itoa(int(partition))
			log, err := c.OpenLog(ctx, catalog.ReadQuery{Partition: catalog.Partition{Name: name, Cluster: cluster}})
			if err != nil {
				return name, err
			}
			if log.End() < uint64(end) {
				return fmt.Sprintf("offsets %d to %d of %s (findings: %v)", log.End(), end-1, name, log.Findings()), nil
			}
		}
		return "", nil
	})
}

// AwaitState waits until the saved state of a cluster satisfies has. what describes the condition.
func (s Store) AwaitState(ctx context.Context, cluster, what string, has func(*clusterstate.State) bool) error {
	return s.await(ctx, func(store *bucket.Bucket, c *catalog.Catalog) (string, error) {
		var volumes []string
		for _, v := range c.Volumes() {
			volumes = append(volumes, v.Name)
		}
		state, err := clusterstate.Load(ctx, store, s.prefix(), volumes, cluster)
		if state == nil || !has(state) {
			return what, err
		}
		return "", nil
	})
}

// AwaitGroup waits until an attach of all topics of a cluster would give a consumer group the given
// offsets.
func (s Store) AwaitGroup(ctx context.Context, cluster, group, topic string, offsets map[int32]int64) error {
	return s.AwaitPoint(ctx, cluster, "the offsets of group "+group, func(p *clusterstate.Point) bool {
		t := p.State.TopicNamed(topic)
		return t != nil && slices.ContainsFunc(p.State.TopicGroups(t.ID), func(g clusterstate.Group) bool {
			stale := slices.ContainsFunc(g.Offsets, func(o clusterstate.Offset) bool { return o.Offset != offsets[o.Partition] })
			return g.Name == group && len(g.Offsets) == len(offsets) && !stale
		})
	})
}

// AwaitPoint waits until the newest recovery point that is complete for all existing topics of a
// cluster satisfies has. what describes the condition.
func (s Store) AwaitPoint(ctx context.Context, cluster, what string, has func(*clusterstate.Point) bool) error {
	return s.await(ctx, func(_ *bucket.Bucket, c *catalog.Catalog) (string, error) {
		logs, err := extents(ctx, c, cluster)
		if err != nil {
			return what, err
		}
		choice, err := c.NewestCompletePoint(ctx, cluster, logs)
		if choice.Point == nil || !has(choice.Point) {
			return fmt.Sprintf("a complete recovery point with %s (%s: %s)", what, choice.HeldBackBy, choice.Reason), err
		}
		return "", nil
	})
}

// extents returns how far the store has each partition of the existing, tiered topics of a cluster.
func extents(ctx context.Context, c *catalog.Catalog, cluster string) (logs []catalog.Extent, err error) {
	state, _, err := c.ClusterState(ctx, cluster)
	if state == nil {
		return nil, err
	}
	for _, saved := range state.Topics {
		if !saved.Deleted.IsZero() || saved.Untiered {
			continue
		}
		t := catalog.Topic{Cluster: cluster, ID: saved.ID, Name: saved.Name}
		for number := range saved.Partitions {
			q := catalog.ReadQuery{Partition: t.Partition(number)}
			log, err := c.Log(ctx, q)
			if err != nil {
				return nil, err
			}
			logs = append(logs, t.Extent(number, log))
		}
	}
	return logs, nil
}
