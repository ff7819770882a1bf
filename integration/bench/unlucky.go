package main

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/tierfs/tierfs/integration/internal/proxy"
)

// unluckySegments is the number of segments of 1 GiB that one reader scans. A shorter scan would often
// meet no stall.
const unluckySegments = 4

// unluckyRows compares one cold reader of an unlucky store with one of a perfect store, in each layout.
func unluckyRows(ctx context.Context, b bench) (rows []row, err error) {
	for _, layout := range b.layouts() {
		data := coldData{layout, unluckySegments, b.scaled(scanPieces)}
		more, err := b.withColdSegments(ctx, "unlucky-"+layout, data, func(c *coldRun) ([]row, error) {
			return c.compareLuck(ctx, fmt.Sprintf("fio, 1 cold reader of %d segments, %s, %v", unluckySegments, layout, usualSpeed()))
		})
		if err != nil {
			return nil, err
		}
		rows = append(rows, more...)
	}
	return rows, nil
}

func (c *coldRun) compareLuck(ctx context.Context, what string) ([]row, error) {
	usualSpeed().apply(c.link)
	if err := dropCaches(ctx, c.v.d); err != nil {
		return nil, err
	}

	luck := proxy.NewBadLuck(c.b.seed) // for all rounds, so that each meets other faults
	unlucky := c.side("unlucky store", func(ctx context.Context, paths []string) (float64, error) {
		c.link.BadLuck(luck)
		defer c.link.BadLuck(nil)
		return scanJob(ctx, paths)
	})
	unlucky.goal = "0.85"
	sides := []side{unlucky, c.side("perfect store", scanJob)}
	defer func() { fmt.Fprintln(os.Stderr, "stalled GETs, including the uncounted round:", luck.Stalls()) }()

	if c.b.runs(controlSide) {
		return compareAll(ctx, c.b.rounds, what, "MiB/s", sides...)
	}
	values, err := measure(ctx, c.b.rounds, what, sides)
	if err != nil {
		return nil, err
	}
	return comparison{what: what, unit: "MiB/s", sides: sides, values: values}.againstLast(), nil
}

// unluckyConsumerRows measures the longest time that a consumer of an unlucky store waits for records.
func unluckyConsumerRows(ctx context.Context, b bench) (_ []row, err error) {
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()

	mount := b.mount()
	mount.store = server.at(link.Endpoint)
	return b.withSharedBroker(ctx, []*logDir{mount}, func(broker sharedBroker) ([]row, error) {
		cold := consumerTopic{broker, mount, "cold"}
		if err := fillTopics(ctx, cold); err != nil {
			return nil, err
		}
		usualSpeed().apply(link)
		if err := b.warmUp(ctx, broker.Rig, cold.consume); err != nil {
			return nil, err
		}

		// One pass over the topic may meet no fault, so a round lasts until the next stall.
		luck := proxy.NewBadLuck(b.seed)
		link.BadLuck(luck)
		defer link.BadLuck(nil)
		var waits []float64
		for luck.Stalls() < b.rounds {
			if err := cold.makeCold(ctx); err != nil {
				return nil, err
			}
			reply, err := cold.consumeAll(ctx)
			if err != nil {
				return nil, err
			}
			waits = append(waits, milliseconds(reply.Duration("longest_wait_ms")))
		}

		fmt.Fprintf(os.Stderr, "the longest wait of each pass: %v ms\n", waits)
		what := fmt.Sprintf("Consumer's longest wait for records, unlucky store, %d stalls", luck.Stalls())
		return []row{{what: what, unit: "ms", goal: "at most 1000", lefts: []float64{slices.Max(waits)}}}, nil
	})
}
