package main

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/integration/internal/loopdisk"
)

// A diskCase varies the backlog's scenario.
type diskCase struct {
	name string
	// ownBaseline is set if the change also affects a broker on a plain directory.
	ownBaseline bool
	change      func(*diskScenario)
}

// largeRecord keeps the disk's load, with fewer appends. With a second broker, or with a FUSE request
// for each append, the usual records saturate two cores.
const largeRecord = 16 * liveRecord

func diskCases() []diskCase {
	return []diskCase{
		{"segments of 1 GiB", false, func(s *diskScenario) { s.old, s.oldMiB = topicShape{1, 1024}, 1030 }},
		{"ext4", true, func(s *diskScenario) { s.fsType = "ext4" }},
		{"write-through", true, func(s *diskScenario) { s.writes, s.record = through, largeRecord }},
		{"a limit of IOPS", true, func(s *diskScenario) { s.limits = loopdisk.Limits{MiB: 1000, IOPS: 160} }},
		{"a follower", true, func(s *diskScenario) { s.follower, s.record = true, largeRecord }},
		{"after an outage", false, func(s *diskScenario) { s.outage = true }},
		{"the first backup of active segments", false, func(s *diskScenario) { s.old.segmentMiB = 1024 }},
		{"evict --all", false, func(s *diskScenario) { s.beside = command("evict", "--all") }},
		{"check --deep", false, func(s *diskScenario) { s.beside = command("check", "--deep") }},
		{"rehydrate", false, func(s *diskScenario) {
			s.readable, s.evicted = true, true
			s.beside = command("rehydrate", "--topic", oldTopic)
		}},
		{"cache warm", false, func(s *diskScenario) {
			s.readable, s.evicted = true, true
			s.beside = command("cache", "warm")
		}},
		{"the rate triples", false, func(s *diskScenario) {
			s.beside = func(ctx context.Context, r *diskRun) error {
				r.load.rate.Store(liveRate / 3)
				defer r.load.rate.Store(liveRate)
				return pause(ctx, r.duration/4)
			}
		}},
		{"the burst credit ends", false, func(s *diskScenario) {
			s.oldMiB = 1560
			after := s.limits
			s.limits = loopdisk.Limits{MiB: 3 * cloudMiB, IOPS: 3 * cloudIOPS}
			s.beside = func(ctx context.Context, r *diskRun) error {
				return joined(pause(ctx, r.duration/8), r.disk.Limit(after))
			}
		}},
	}
}

// command returns a function that runs tierfs for the mount.
func command(args ...string) func(context.Context, *diskRun) error {
	return func(ctx context.Context, r *diskRun) error {
		_, err := r.Daemon.Do(ctx, append(args, r.View())...)
		return err
	}
}

// diskCasesRows repeats the backlog's row under other conditions. These runs are too short to fill
// the page cache with certainty, so they also show whether the disk has taken the broker's writes.
func diskCasesRows(ctx context.Context, b bench) (rows []row, _ error) {
	base := b.backlogScenario("")
	base.oldMiB = 1300
	base.duration = 55 * time.Second
	common, err := b.runOnDisk(ctx, base.with(nativeDir, ""))
	if err != nil {
		return nil, err
	}

	for _, c := range diskCases() {
		s := base.with(c.name, b.binary)
		c.change(&s)
		sides := []diskScenario{s}
		if c.ownBaseline {
			sides = append(sides, s.with(c.name+", "+nativeDir, ""))
		}
		results, err := b.runOnDisk(ctx, sides...)
		if err != nil {
			return nil, err
		}

		got, native := results[0], common[0]
		if c.ownBaseline {
			native = results[1]
		}
		rows = append(rows, latencyRows(c.name, "tierfs", got, native)...)
		rows = append(rows, ratioRow("The same, disk writes", "MiB/s", "", "written", got.written, "produced", got.produced))
	}
	return rows, nil
}
