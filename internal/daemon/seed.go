package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/recovery/replicaseed"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// MaxSeeded is how many partitions one command can name, and the default of --limit. A seeded
// partition that Kafka never assigns references its objects until the broker restarts.
const MaxSeeded = 1000

// Seed implements admin.Daemon.
func (c *volumeCommands) Seed(ctx context.Context, what admin.SeedRequest, progress func(admin.Progress)) (admin.SeedResult, error) {
	result := admin.SeedResult{Partitions: []admin.SeededPartition{}}
	if err := c.volume.Seeder.Check(ctx); err != nil {
		return result, fmt.Errorf("%s: %w", c.settings.initial.Mount.Mountpoint, err)
	}
	found, present, err := c.findReplicas(ctx, what)
	if err != nil {
		return result, err
	}
	result.Present = present
	total := int64(0)
	done := atomic.Int64{}
	for _, f := range found {
		total += int64(f.Segments)
	}
	for _, f := range found {
		if f.Refused == "" && !what.DryRun {
			if err := f.Seed(ctx, c.volume, func() { done.Add(1) }); ctx.Err() != nil {
				return result, ctx.Err()
			} else if what.Topic != "" && errors.Is(err, seed.ErrExists) {
				// the broker has created it meanwhile
				result.Present = append(result.Present, f.Name)
				continue
			} else if err != nil {
				f.Refused = err.Error()
			}
			progress(admin.Progress{Done: done.Load(), Total: total})
		}
		one := admin.SeededPartition{Partition: f.Name, Volume: f.Volume, Segments: int64(f.Segments), Bytes: f.Bytes, Next: f.Next, Refused: f.Refused}
		for _, finding := range f.Findings {
			if finding.Text != f.Refused {
				one.Notes += finding.Text + "\n"
			}
		}
		result.Partitions = append(result.Partitions, one)
	}
	return result, nil
}

// findReplicas searches the store for the partitions of a request. present lists the partitions
// that match the request's pattern but already exist on the broker.
func (c *volumeCommands) findReplicas(ctx context.Context, what admin.SeedRequest) (found []replicaseed.Found, present []string, err error) {
	o := replicaseed.FindOptions{Volume: c.volume, Store: c.store, Prefix: c.settings.initial.Store.Prefix, SharePrefix: settings.Sharing(c.settings.initial).Prefix, TopicIDs: what.TopicIDs}
	if what.Topic == "" {
		found, err = replicaseed.Find(ctx, o, what.Partitions)
		return found, nil, err
	}
	filter := config.DecodeTopicFilter(what.Topic)
	found, present, err = replicaseed.FindMatching(ctx, o, filter, func(p layout.Partition) bool {
		return settings.PartitionMatches(p, filter, what.Number)
	})
	if limit := int(cmp.Or(what.Limit, MaxSeeded)); err == nil && len(found) > limit {
		err = fmt.Errorf("%s matches %d partitions that the broker does not have, and the limit is %d; "+
			"nothing was seeded. Narrow the pattern, give the plan with --reassignment, or raise --limit", filter, len(found), limit)
	}
	return found, present, err
}
