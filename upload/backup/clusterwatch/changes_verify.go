package clusterwatch

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
	"github.com/tierfs/tierfs/internal/catalog"
)

// maxVerified is the number of partitions of one accident that are looked up in the store.
const maxVerified = 32

// errMissing reports that the store lacks records of a point.
var errMissing = errors.New("the store lacks records")

// verifyAccidents looks for the records of the accidents that can be undone in the store. It does so
// at doubling intervals, because each search reads the manifests of all volumes.
func (c *comparison) verifyAccidents(ctx context.Context) {
	if c.backup.OpenCatalog == nil {
		return
	}

	now := c.next.Ended
	queries := map[*clusterstate.Change][]catalog.ReadQuery{}
	var names []string
	for i := range slices.Backward(c.next.Changes) { // the status shows the newest
		one := &c.next.Changes[i]
		due := one.Verified.IsZero() || now.Sub(one.Verified) >= one.Verified.Sub(one.Seen)
		if !due || !one.IsAccident() || !now.Before(one.Until) || len(queries) == maxAccidents {
			continue
		}
		all := c.queriesBefore(ctx, *one)
		if c.err != nil && !one.Verified.IsZero() { // the earlier result stays
			continue
		}
		queries[one] = all
		for _, q := range all {
			names = append(names, q.Name)
		}
	}
	if len(queries) == 0 {
		return
	}

	stored, openErr := c.backup.OpenCatalog(ctx, catalog.OfPartitions(names...))
	for one, all := range queries {
		err := openErr
		if err == nil {
			err = findRecords(ctx, stored, all)
		}
		// A request that fails does not take back an earlier result.
		if err == nil || errors.Is(err, errMissing) || one.Verified.IsZero() {
			one.Missing = err != nil
		}
		one.Verified = now
	}
}

// queriesBefore returns queries for the logs that an accident has changed, as they were before it. It
// returns nil if that point cannot be read.
func (c *comparison) queriesBefore(ctx context.Context, one clusterstate.Change) (queries []catalog.ReadQuery) {
	before := c.pointSince(ctx, one.Before)
	if before == nil {
		return nil
	}
	for number, l := range before.Logs[one.TopicID] {
		current, _ := c.next.Log(one.TopicID, int32(number))
		if l.End == clusterstate.UnknownEnd { // the log had at least the offsets that it has lost
			l.End = current.Start
		}
		truncated := one.Truncated && (number == int(one.Witness) || current.End < l.End)
		changed := one.Compacts || truncated || current.Start != l.Start
		if !changed || l.End <= l.Start || len(queries) == maxVerified {
			continue
		}
		queries = append(queries, catalog.ReadQuery{
			Partition: catalog.Partition{Name: fmt.Sprintf("%s-%d", one.Topic, number), TopicID: one.TopicID, Cluster: before.State.Cluster},
			Past:      &catalog.PastRange{Start: uint64(l.Start), End: uint64(l.End), Epoch: &l.Epoch},
		})
	}
	return queries
}

// findRecords fails with errMissing unless there are queries, and the store has all of their records.
func findRecords(ctx context.Context, stored *catalog.Catalog, queries []catalog.ReadQuery) error {
	if len(queries) == 0 {
		return errMissing
	}
	g, ctx := errgroup.WithContext(ctx)
	for _, q := range queries {
		g.Go(func() error {
			l, err := stored.Log(ctx, q)
			if err != nil {
				return err
			}
			if l.End() < q.Past.End || l.Kafka().CleanedTo > q.Past.End || len(catalog.Losses(l.Findings())) > 0 {
				return errMissing
			}
			return nil
		})
	}
	return g.Wait()
}
