package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/objstore"
)

const (
	iggyReaders = 24
	iggyPolls   = 8                     // cold polls of a round, each of another segment
	iggyDelay   = 30 * time.Millisecond // latency of a nearby store
	iggyHanging = 2 * time.Second       // latency of a store that blocks consumers
	// iggySharing is a topic that shares a thread of the server with topic 0, where there are two
	// or four.
	iggySharing = 4
	// iggyPollPause is how long a consumer waits after a poll that gave nothing.
	iggyPollPause = 100 * time.Millisecond
)

// coldIggy is a server whose topic 0 is evicted to a store with added latency.
type coldIggy struct {
	*iggyServer
	b    bench
	link *proxy.Link
	raw  objstore.Store
	keys []string // of the objects, which have a segment of 1 MiB each
	left int      // unread segments; they are read in reverse order to avoid prefetching
}

// newColdIggy creates a coldIggy with the given number of evicted segments. stop shuts everything
// down.
func (b bench) newColdIggy(ctx context.Context, name string, segments int, latency time.Duration) (c *coldIggy, stop func() error, err error) {
	server, link, end, err := b.behindLink(ctx)
	if err != nil {
		return nil, nil, err
	}
	c = &coldIggy{b: b, link: link}
	stop = func() error {
		if c.iggyServer != nil {
			return joined(c.close(), end())
		}
		return end()
	}
	defer func() {
		if err != nil {
			err = joined(err, stop())
		}
	}()
	store := server.at(link.Endpoint)
	c.iggyServer, err = b.newIggy(ctx, name, writeback, store, iggyserver.Config{})
	if err != nil {
		return nil, nil, err
	}
	for topic := range iggySharing + 1 {
		if _, err := c.Do(ctx, iggyserver.Request{Do: "create", Topic: topic}); err != nil {
			return nil, nil, err
		}
	}
	if _, err := c.send(ctx, 0, 2*segments+1); err != nil {
		return nil, nil, err
	}
	if _, err := c.d.Do(ctx, "evict", "--all", c.config.Dir); err != nil {
		return nil, nil, err
	}
	objects, err := store.Objects("", ".log")
	if err != nil {
		return nil, nil, err
	}
	for key := range objects {
		c.keys = append(c.keys, key)
	}
	slices.Sort(c.keys)
	if len(c.keys) < segments {
		return nil, nil, fmt.Errorf("%d objects of %d segments", len(c.keys), segments)
	}
	c.raw, err = rawS3(ctx, link.Endpoint, server.bucket)
	if err != nil {
		return nil, nil, err
	}
	c.left = len(c.keys)
	link.Latency(latency)
	return c, stop, dropLogs(c.config.Dir)
}

// iggyColdPollRows compares the reads of a poll of evicted messages with a GET of the same bytes.
func iggyColdPollRows(ctx context.Context, b bench) (_ []row, err error) {
	c, stop, err := b.newColdIggy(ctx, "cold", iggyPolls*(b.rounds+1), iggyDelay)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	return compareAll(ctx, b.rounds, fmt.Sprintf("Iggy, a poll of an evicted segment of 1 MiB, store at %v", iggyDelay), "ms",
		side{name: "mount", goal: "at most 1.1", run: func(ctx context.Context) (float64, error) {
			return timedBy(iggyPolls, func(int) (time.Duration, error) {
				c.left--
				got, err := c.Do(ctx, iggyserver.Request{Do: "poll", Topic: 0, Offset: uint64(c.left) * 1000, Count: 1})
				if err == nil && got.Count == 0 {
					err = fmt.Errorf("an empty poll: %s", c.Log.Tail(2))
				}
				return got.Reading, err
			})
		}}, side{name: "raw GET", run: func(ctx context.Context) (float64, error) {
			return timedBy(iggyPolls, func(n int) (time.Duration, error) {
				began := time.Now()
				r, err := c.raw.GetRange(ctx, c.keys[n], 0, 1<<20)
				if err != nil {
					return 0, err
				}
				_, err = io.Copy(io.Discard, r)
				return time.Since(began), joined(err, r.Close())
			})
		}})
}

// timedBy calls do n times and returns the median of the durations that it reports, in
// milliseconds.
func timedBy(n int, do func(n int) (time.Duration, error)) (float64, error) {
	var took []float64
	for i := range n {
		t, err := do(i)
		if err != nil {
			return 0, err
		}
		took = append(took, milliseconds(t))
	}
	return median(took), nil
}

// iggyWaitingRows compares the p99 latency of sends with and without many consumers that wait for
// evicted data.
func iggyWaitingRows(ctx context.Context, b bench) (_ []row, err error) {
	const each = 4 // segments for each consumer in a round: enough for longer than the sends take
	c, stop, err := b.newColdIggy(ctx, "waiting", each*iggyReaders*(b.rounds+1), iggyHanging)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	slowest := func(ctx context.Context) (float64, error) {
		var took []time.Duration
		sent, err := c.send(ctx, iggySharing, b.scaled(iggySends))
		if err != nil {
			return 0, err
		}
		for _, r := range sent {
			took = append(took, r.Took)
		}
		slices.Sort(took)
		return milliseconds(took[len(took)*99/100]), nil
	}
	busy := func(ctx context.Context) (float64, error) {
		c.left -= each * iggyReaders
		reading, end := context.WithCancel(ctx)
		var readers sync.WaitGroup
		for i := range iggyReaders {
			readers.Go(func() { c.consume(reading, c.left+i, each) })
		}
		p99, err := slowest(ctx)
		end()
		readers.Wait()
		return p99, err
	}
	return compareAll(ctx, b.rounds, fmt.Sprintf("Iggy, p99 of sends while %d consumers wait for a store at %v", iggyReaders, iggyHanging), "ms",
		side{name: "waiting", goal: "at most 1.5", run: busy}, side{name: "idle", run: slowest})
}

// consume polls one message from every iggyReaders-th segment, starting at segment, until it has
// count messages or ctx is canceled. It retries empty polls.
func (c *coldIggy) consume(ctx context.Context, segment, count int) {
	for n := 0; n < count && ctx.Err() == nil; {
		got, err := c.Do(ctx, iggyserver.Request{Do: "poll", Topic: 0, Offset: uint64(segment+n*iggyReaders) * 1000, Count: 1})
		if err == nil && got.Count > 0 {
			n++
			continue
		}
		select {
		case <-ctx.Done():
		case <-time.After(iggyPollPause):
		}
	}
}
