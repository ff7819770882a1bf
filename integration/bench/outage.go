package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/tierfs/tierfs/integration/internal/kafkaserver"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

const (
	outageTopics    = 4                      // cold topics; consumers beyond that share them
	outageRecords   = 72 << 10               // of 1 KiB in each: more than a segment
	outageProducers = 6                      // two for each network thread
	outageRate      = 50                     // records/s of each producer
	outageSends     = 300                    // of each producer in one phase
	outageStart     = 100 << 20              // bytes/s from the store until the consumers are in the middle
	slowPace        = 125 * time.Millisecond // for 16 KiB: 128 KiB/s for each connection
)

// outageRun is a broker whose producers and cold consumers use one listener.
type outageRun struct {
	r       *rig.Rig
	store   *proxy.Proxy
	clients *kafkaserver.Driver // of the producers: the consumers' garbage collection must not delay them
}

// outageRows measures the longest send on an idle broker, and while the store
// under cold consumers becomes slow, hangs, resets its connections and comes back.
func outageRows(ctx context.Context, b bench) ([]row, error) {
	return b.withProducers(ctx, func(o *outageRun) ([]row, error) { return o.rows(ctx) })
}

// withProducers starts a broker that has the producers' topics, and calls measure with it.
func (b bench) withProducers(ctx context.Context, measure func(*outageRun) ([]row, error)) (rows []row, err error) {
	server, store, stop, err := b.behindProxy(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	root := filepath.Join(b.root, "outage")
	r, err := rig.New(rig.Options{
		Install: b.install, Root: root, Binary: b.binary, Store: server.at(store.Endpoint), Settings: localTopics,
		Mount: writebackSetting, Broker: brokerSettings, TLS: true, Measured: true, Heap: "1g",
	})
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, r.Close()) }()
	dir, err := os.MkdirTemp(root, "producers-")
	if err != nil {
		return nil, err
	}
	clients, err := kafkaserver.StartDriver(b.install, dir, kafkaserver.LargeHeap)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, clients.Close()) }()
	run := &outageRun{r: r, store: store, clients: clients}
	if err := run.prepare(ctx); err != nil {
		return nil, err
	}
	return measure(run)
}

// prepare starts the broker and creates the producers' topics.
func (o *outageRun) prepare(ctx context.Context) error {
	if err := o.r.Up(ctx); err != nil {
		return err
	}
	for i := range outageProducers {
		topic := fmt.Sprint("topic=local-", i)
		if _, err := o.clients.Do(ctx, "create", "bootstrap="+o.r.Broker.Bootstrap(), topic); err != nil {
			return err
		}
	}
	return nil
}

// evictTopics creates and evicts the topics of the cold consumers.
func (o *outageRun) evictTopics(ctx context.Context) error {
	for i := range outageTopics {
		if err := produced(ctx, o.r, fmt.Sprint("cold-", i), outageRecords); err != nil {
			return err
		}
	}
	return joined(evict(ctx, o.r, "cold-*"), o.r.Client.Yield())
}

func (o *outageRun) rows(ctx context.Context) (rows []row, err error) {
	if err := o.evictTopics(ctx); err != nil {
		return nil, err
	}
	for _, listener := range []struct {
		name  string
		words []string
	}{{"plaintext", []string{"bootstrap=" + o.r.Broker.Bootstrap()}}, {"TLS", o.r.Broker.TLS()}} {
		var idle time.Duration
		for range 2 { // the first run warms the JVMs up
			if idle, err = o.longestSend(ctx, listener.words); err != nil {
				return nil, err
			}
		}
		rows = append(rows, row{what: "Longest send of a producer on an idle broker: " + listener.name, unit: "ms", lefts: []float64{float64(idle.Milliseconds())}})
		for _, c := range []struct{ consumers, fetch int }{{1, 1}, {1, 50}, {20, 1}, {20, 50}} {
			what := fmt.Sprintf("Longest send of a producer in an outage of the store: %s, %d cold consumer(s), fetches of %d MiB", listener.name, c.consumers, c.fetch)
			phases, err := o.outage(ctx, listener.words, c.consumers, c.fetch<<20)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", what, err)
			}
			fmt.Fprintf(os.Stderr, "%s: slow, hanging, resetting, back: %v\n", what, phases)
			rows = append(rows, row{what: what, unit: "ms", goal: "at most idle + 500 ms", lefts: []float64{float64(slices.Max(phases).Milliseconds())}})
		}
	}
	return rows, nil
}

// outage returns the longest send of each phase. Every consumer must get all of its records.
func (o *outageRun) outage(ctx context.Context, listener []string, consumers, fetch int) (phases []time.Duration, err error) {
	calls, err := o.consume(ctx, listener, consumers, fetch)
	if err != nil {
		return nil, err
	}
	for _, enter := range []func() error{
		func() error { o.store.Pace(slowPace); return nil },
		func() error { o.store.Pace(time.Hour); return nil },
		func() error {
			if i := slices.IndexFunc(calls, (*kafkaserver.Call).Ended); i >= 0 {
				reply, err := calls[i].Wait(ctx)
				return joined(fmt.Errorf("a consumer has ended before the outage: %v", reply), err)
			}
			return o.store.Set(ctx, proxy.Refuse)
		},
		func() error { o.store.Pace(0); return o.store.Set(ctx, proxy.Slow) },
	} {
		if err := enter(); err != nil {
			return nil, err
		}
		longest, err := o.longestSend(ctx, listener)
		if err != nil {
			return nil, err
		}
		phases = append(phases, longest)
	}
	for _, c := range calls {
		if _, err := c.Wait(ctx); err != nil {
			return nil, err
		}
	}
	return phases, nil
}

// consume starts the consumers, and returns when the store has delivered the first 16 MiB.
func (o *outageRun) consume(ctx context.Context, listener []string, consumers, fetch int) (calls []*kafkaserver.Call, err error) {
	o.store.Latency(scanLatency)
	o.store.Bandwidth(outageStart)
	if err := joined(makeCold(ctx, o.r), o.store.Set(ctx, proxy.Slow)); err != nil {
		return nil, err
	}
	fetched := func() (float64, error) { return o.r.Daemon.Metric(ctx, "tierfs_fetched_bytes_total") }
	before, err := fetched()
	if err != nil {
		return nil, err
	}
	for i := range consumers {
		words := []string{fmt.Sprint("topic=cold-", i%outageTopics), fmt.Sprint("client.max.partition.fetch.bytes=", fetch), "stall=300000"}
		calls = append(calls, o.r.Go("consume", append(words, listener...)...))
	}
	return calls, until(ctx, 5*time.Millisecond, func() (bool, error) {
		now, err := fetched()
		return now-before >= 16<<20, err
	})
}

// longestSend runs the producers for one phase.
func (o *outageRun) longestSend(ctx context.Context, listener []string) (time.Duration, error) {
	return longestOf(ctx, o.produce(append([]string{fmt.Sprint("records=", outageSends)}, listener...)))
}

// produce starts the producers, each on a new connection.
func (o *outageRun) produce(words []string) (producers []*kafkaserver.Call) {
	for i := range outageProducers {
		own := []string{fmt.Sprint("topic=local-", i), fmt.Sprint("rate=", outageRate)}
		producers = append(producers, o.clients.Go("produce", append(own, words...)...))
	}
	return producers
}

// longestOf waits for the producers, and returns their longest send.
func longestOf(ctx context.Context, producers []*kafkaserver.Call) (longest time.Duration, err error) {
	for _, c := range producers {
		reply, err := c.Wait(ctx)
		if err == nil && (reply.Int("failed") != 0 || reply.Int("acked") == 0) {
			err = fmt.Errorf("a producer has failed: %v", reply)
		}
		if err != nil {
			return 0, err
		}
		longest = max(longest, reply.Duration("longest_ms"))
	}
	return longest, nil
}
