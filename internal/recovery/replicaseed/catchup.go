package replicaseed

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/volume"
)

// catchUp follows the new replicas until they are in sync. While Kafka confirms that one lags, the
// volume evicts it early and throttles it if it would fill the disk: see [volume.Table.SetCopying].
type catchUp struct {
	table *volume.Table
	kafka connection // only the goroutine of Run uses it

	mu    sync.Mutex
	names map[string]bool // guarded by mu
}

// add begins to follow a replica. lags is set if Kafka has just said so.
func (c *catchUp) add(name string, lags bool) {
	c.table.SetCopying(name, lags)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.names == nil {
		c.names = map[string]bool{}
	}
	c.names[name] = true
}

// idle reports whether no replica is being followed.
func (c *catchUp) idle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.names) == 0
}

// take returns the replicas, and stops following them.
func (c *catchUp) take() map[string]bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	names := c.names
	c.names = nil
	return names
}

// check asks Kafka about the replicas, with one request. A replica is not throttled while its state
// is unknown, because it may have become the leader.
func (c *catchUp) check(ctx context.Context) {
	names := c.take()
	if len(names) == 0 {
		c.kafka.close()
		return
	}
	topics := map[string]bool{}
	for name := range names {
		topics[catalog.TopicOf(name)] = true
	}
	ctx, cancel := context.WithTimeout(ctx, tick)
	defer cancel()
	// The broker's view is used even without the reassignments, which the mount may never be allowed to list.
	v, _ := c.kafka.describeNew(ctx, slices.Sorted(maps.Keys(topics)), slices.Collect(maps.Keys(names))...)
	for name := range names {
		if v == nil {
			c.add(name, false)
		} else if a, assigned := v.replicas[name]; assigned && !a.inSync {
			c.add(name, a.lags())
		} else {
			c.table.SetCopying(name, false)
		}
	}
}
