package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/integration/internal/replica"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

// servedMemoryLimit is the cgroup's limit in the second run of serveMemoryRows, in bytes.
const servedMemoryLimit = 256 << 20

// serveMemoryRows measures a read replica whose consumers each read a partition with a segment and a
// tail, first without a memory limit and then with one.
func serveMemoryRows(ctx context.Context, b bench) (_ []row, err error) {
	group, err := child.NewMemoryGroup(servedMemoryLimit)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, os.Remove(group.Dir)) }()

	t := servedTopic{"many", b.scaled(memoryReaders), 10 << 10, 8 << 20}
	return b.withServeRun(ctx, []servedTopic{t}, func(s *serveRun) ([]row, error) {
		rows, err := s.memoryRows(ctx, s.reader.serve(), t, "no memory limit", "at most 1024 MiB")
		if err != nil {
			return nil, err
		}

		limited := group.Command(s.reader.serve().Args...)
		limited.Env = s.reader.env
		more, err := s.memoryRows(ctx, limited, t, "a limit of 256 MiB", "below 256 MiB")
		return append(rows, more...), err
	})
}

func (s *serveRun) memoryRows(ctx context.Context, cmd *exec.Cmd, t servedTopic, limit, goal string) (rows []row, err error) {
	err = s.b.withReplica(ctx, cmd, func(server *replica.Server) error {
		began, before := time.Now(), s.replicaLink.Downloaded()
		if err := consumeEachPartition(ctx, server, t); err != nil {
			return err
		}
		speed := float64(t.partitions*t.records>>10) / time.Since(began).Seconds()

		peak, err := peakMemory(server)
		what := fmt.Sprintf("Read replica with %d consumers and %s", t.partitions, limit)
		rows = []row{
			{what: what, left: "peak RSS", unit: "MiB", goal: goal, lefts: []float64{peak}},
			{what: what, unit: "MiB/s", lefts: []float64{speed}},
			{what: what, unit: "bytes downloaded per byte", lefts: []float64{s.downloadRatio(before, t)}},
		}
		return err
	})
	return rows, err
}

// consumeEachPartition reads all partitions at the same time, each with a consumer of its own.
func consumeEachPartition(ctx context.Context, server *replica.Server, t servedTopic) error {
	consumers, ctx := errgroup.WithContext(ctx)
	for number := range int32(t.partitions) {
		consumers.Go(func() error {
			client, err := partitionConsumer(server.Address, t.name, number, 0)
			if err != nil {
				return err
			}
			defer client.Close()

			for read := 0; read < t.records; {
				records, err := pollReplica(ctx, server, client)
				if err != nil {
					return err
				}
				for _, r := range records {
					if r.Offset != int64(read) {
						return fmt.Errorf("partition %d has returned offset %d instead of %d", number, r.Offset, read)
					}
					read++
				}
			}
			return nil
		})
	}
	return consumers.Wait()
}
