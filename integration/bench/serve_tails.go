package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/replica"
)

// slowConsumerSpeed is in bytes per second.
const slowConsumerSpeed = 2e6

// serveTailRows measures what a read replica downloads of large tails.
func serveTailRows(ctx context.Context, b bench) ([]row, error) {
	wide, long := servedTopic{"wide", 12, 14 << 10, 1 << 30}, servedTopic{"long", 1, 880_000, 1 << 30}
	return b.withServeRun(ctx, []servedTopic{wide, long}, func(s *serveRun) ([]row, error) {
		before := s.replicaLink.Downloaded()
		took, err := s.throughReplica(lookUpStable(long)).run(ctx)
		if err != nil {
			return nil, err
		}
		downloaded := float64(s.replicaLink.Downloaded()-before) / (1 << 20)

		before = s.replicaLink.Downloaded()
		err = b.withReplica(ctx, s.reader.serve(), func(server *replica.Server) error { return s.consumeSlowly(ctx, server.Address, wide) })
		return []row{
			{what: "Last stable offset of a tail of 900 MB", unit: "ms", goal: "at most 1000", lefts: []float64{took}},
			{what: "Downloaded for it", unit: "MiB", goal: "at most 16", lefts: []float64{downloaded}},
			{what: "Bytes downloaded per byte, 12 tails at 2 MB/s", goal: "at most 1.2", lefts: []float64{s.downloadRatio(before, wide)}},
		}, err
	})
}

// lookUpStable measures the milliseconds until a new client has the last stable offset.
func lookUpStable(t servedTopic) clientMeasurement {
	return func(ctx context.Context, address string) (float64, error) {
		admin, err := kadm.NewOptClient(kgo.SeedBrokers(address))
		if err != nil {
			return 0, err
		}
		defer admin.Close()

		began := time.Now()
		offsets, err := admin.ListCommittedOffsets(ctx, t.name)
		if got := offsets[t.name][0]; err == nil && got.Offset != int64(t.records) {
			err = fmt.Errorf("got %+v, want the offset %d", got, t.records)
		}
		return milliseconds(time.Since(began)), err
	}
}

// consumeSlowly reads a whole topic with Kafka's console consumer, whose output it throttles.
func (s *serveRun) consumeSlowly(ctx context.Context, address string, t servedTopic) error {
	line := s.b.install.Program(s.b.root, "org.apache.kafka.tools.consumer.ConsoleConsumer").Args
	line = append(line, "--bootstrap-server", address, "--topic", t.name, "--from-beginning", "--max-messages", fmt.Sprint(t.partitions*t.records))

	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Stdout, cmd.Stderr = slowWriter{}, os.Stderr
	return cmd.Run()
}

type slowWriter struct{}

// Write implements io.Writer.
func (slowWriter) Write(p []byte) (int, error) {
	time.Sleep(time.Duration(len(p)) * time.Second / slowConsumerSpeed)
	return len(p), nil
}
