package main

import (
	"context"
	"fmt"

	"github.com/tierfs/tierfs/integration/internal/rig"
)

const (
	pace        = 10_000 // records/s
	pacedLeadIn = 3_000  // records that are not timed, because the producer is still connecting
	pacedRecord = 1 << 10
)

// compareLatencies compares the time from a record's send to its acknowledgement, at a pace that
// all sides keep up with.
//
// With Kafka's default segments of 1 GiB, a segment is sealed and uploaded only every 100 s,
// which no short round can represent. The rows therefore show both extremes.
func (s sharedBroker) compareLatencies(ctx context.Context, mount, released *logDir) ([]row, error) {
	native := producerSide{name: nativeDir}
	never, err := s.pacedSides(ctx, "unsealed", []producerSide{{name: "tierfs", mount: mount}, native}, 1<<30, 16<<10)
	if err != nil {
		return nil, err
	}
	all := []producerSide{{name: "tierfs", mount: mount, uploads: true}, native, {name: lastRelease, mount: released, uploads: true}}
	often, err := s.pacedSides(ctx, "sealed", all, 32<<20, 32<<10)
	if err != nil {
		return nil, err
	}
	if err := s.b.warmUp(ctx, s.Rig, never[0].run); err != nil {
		return nil, err
	}
	rows, err := compareFirst(ctx, s.b.rounds, "Producer p99, 10,000 records/s, no segment sealed", "ms", never...)
	if err != nil {
		return nil, err
	}
	more, err := compareFirst(ctx, s.b.rounds, "The same, a segment uploaded every 3 s", "ms", often...)
	return append(rows, more...), err
}

// pacedSides returns sides that produce the given number of records, and measure the p99 in
// milliseconds.
func (s sharedBroker) pacedSides(ctx context.Context, name string, all []producerSide, segment, records int) (sides []side, err error) {
	for i, one := range all {
		t, err := s.topic(ctx, fmt.Sprint(name, i), one, workload{record: pacedRecord, segment: segment})
		if err != nil {
			return nil, err
		}
		sides = append(sides, side{name: one.name, run: func(ctx context.Context) (float64, error) {
			p99, err := pacedP99(ctx, s.Rig, t.name, pace, pacedLeadIn, records-pacedLeadIn)
			if err != nil {
				return 0, err
			}
			return p99 / 1000, t.settle(ctx)
		}})
	}
	return sides, nil
}

// pacedP99 produces at a fixed rate, and returns the p99 of the timed records in microseconds. It
// fails if the client falls behind, because the latencies would then measure its own queue. The
// duration includes the connection and the last acknowledgement, so a short run never quite reaches
// the rate.
func pacedP99(ctx context.Context, r *rig.Rig, topic string, perSecond, leadIn, timed int) (float64, error) {
	records := leadIn + timed
	reply, err := r.Do(ctx, "produce", "topic="+topic, fmt.Sprint("records=", records), fmt.Sprint("rate=", perSecond), fmt.Sprint("warmup=", leadIn))
	if err != nil {
		return 0, err
	}
	if reached := float64(records) / reply.Duration("ms").Seconds(); reply.Int("acked") != int64(records) || reached < 0.8*float64(perSecond) {
		return 0, fmt.Errorf("%.0f records/s instead of %d: %v", reached, perSecond, reply)
	}
	return float64(reply.Int("p99_us")), nil
}
