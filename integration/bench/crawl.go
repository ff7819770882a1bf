package main

import (
	"context"
	"fmt"
	"os"
)

const crawlConsumers = 20

// crawlRows compares the longest send beside cold consumers of a crawling store with the last release.
func crawlRows(ctx context.Context, b bench) ([]row, error) {
	old, err := b.ofLastRelease(ctx)
	if err != nil {
		return nil, err
	}
	old.root, err = os.MkdirTemp(b.root, "released-")
	if err != nil {
		return nil, err
	}
	return b.withProducers(ctx, func(current *outageRun) ([]row, error) {
		return old.withProducers(ctx, func(released *outageRun) ([]row, error) {
			if err := joined(current.evictTopics(ctx), released.evictTopics(ctx)); err != nil {
				return nil, err
			}
			what := fmt.Sprintf("Longest send beside %d cold consumers, 128 KiB/s per request", crawlConsumers)
			return compareFirst(ctx, b.rounds, what, "ms", side{name: "tierfs", run: current.crawl}, side{name: lastRelease, run: released.crawl})
		})
	})
}

// crawl returns the longest send in milliseconds while the store is slow. Every consumer must get all
// of its records afterwards.
func (o *outageRun) crawl(ctx context.Context) (float64, error) {
	listener := []string{"bootstrap=" + o.r.Broker.Bootstrap()}
	consumers, err := o.consume(ctx, listener, crawlConsumers, 1<<20)
	if err != nil {
		return 0, err
	}
	o.store.Pace(slowPace)
	longest, err := o.longestSend(ctx, listener)
	o.store.Pace(0)
	for _, c := range consumers {
		_, waitErr := c.Wait(ctx)
		err = joined(err, waitErr)
	}
	return float64(longest.Milliseconds()), err
}
