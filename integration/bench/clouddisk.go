package main

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/integration/internal/loopdisk"
)

// The cloud disk is a quarter of a volume with 125 MiB/s and 3,000 IOPS, so that two cores can
// saturate it. The broker's writes take 60 % of it.
const (
	cloudMiB  = 32
	cloudIOPS = 750
	cloudSize = 32 << 30
	liveRate  = cloudMiB << 20 * 60 / 100
)

func cloudLimits() loopdisk.Limits { return loopdisk.Limits{MiB: cloudMiB, IOPS: cloudIOPS} }

// cloudDisk selects the cloudDiskGroups. Each of their sides runs once, for a minute or two.
const (
	cloudDisk       = "cloud-disk"
	cloudDiskGroups = "disk-backlog,disk-distant,disk-distant-backlog,disk-backfill,disk-idle,disk-fast,disk-partitions,disk-rolling"
)

// unpaced is the last version without a pacer.
const unpaced, unpacedCommit = "0.6.0", "d2129673"

// backlogScenario returns the scenario that the others vary: a backlog uploads beside the live load.
func (b bench) backlogScenario(name string) diskScenario {
	return diskScenario{
		name: name, binary: b.binary, writes: "writeback", fsType: "xfs", limits: cloudLimits(),
		old: topicShape{partitions: 4, segmentMiB: 64}, oldMiB: 1536,
		live: topicShape{partitions: 100, segmentMiB: 1024}, record: liveRecord, rate: liveRate, duration: 90 * time.Second,
	}
}

// with returns the scenario for another binary, or for a plain directory if that is empty.
func (s diskScenario) with(name, binary string) diskScenario {
	s.name = name
	s.binary = binary
	return s
}

// ratioRow is a row of two figures that were measured once.
func ratioRow(what, unit, goal, left string, l float64, right string, r float64) row {
	return row{what: what, unit: unit, goal: goal, left: left, lefts: []float64{l}, right: right, rights: []float64{r}}
}

// latencyRows compare the producer's latency with that on a plain directory.
func latencyRows(what, name string, got, native diskResult) []row {
	return []row{
		ratioRow("Producer p99, "+what, "ms", "at most 2", name, got.p99, nativeDir, native.p99),
		{what: "The same, longest send", unit: "ms", goal: "at most 1000", left: name, lefts: []float64{got.longest}},
	}
}

func diskBacklogRows(ctx context.Context, b bench) ([]row, error) {
	s := b.backlogScenario("tierfs")
	results, err := b.runOnDisk(ctx, s, s.with(nativeDir, ""))
	if err != nil {
		return nil, err
	}

	got, native := results[0], results[1]
	const what = "while a backlog uploads from a cloud disk"
	return append(latencyRows(what, "tierfs", got, native),
		ratioRow("The backlog's rate", "MiB/s", "at least 0.7", "tierfs", got.backlog, "left by the broker", cloudMiB-got.produced),
		ratioRow("The same with the backup's reads, which come first", "MiB/s", "", "tierfs", got.backlog+got.backup, "left by the broker", cloudMiB-got.produced),
	), nil
}

// diskUnpacedRows shows that the scenario stalls a producer under 0.6.0, which has no pacer.
func diskUnpacedRows(ctx context.Context, b bench) ([]row, error) {
	released, err := b.ofRelease(ctx, unpaced, unpacedCommit)
	if err != nil {
		return nil, err
	}
	s := released.backlogScenario(unpaced)
	s.oldMiB = 2560
	results, err := b.runOnDisk(ctx, s)
	if err != nil {
		return nil, err
	}
	return []row{{what: "Producer p99 while a backlog uploads", unit: "ms", left: s.name, lefts: []float64{results[0].p99}}}, nil
}

// backfillScenario has a Java consumer that reads 64 evicted partitions again and again.
func (b bench) backfillScenario(name string) diskScenario {
	s := b.backlogScenario(name)
	s.readable, s.evicted, s.cpuBound = true, true, true
	s.old = topicShape{partitions: 64, segmentMiB: 32}
	s.oldMiB = 64*32 + 4
	s.duration = 30 * time.Second
	s.beside = func(ctx context.Context, r *diskRun) error {
		for {
			if _, err := r.Do(ctx, "consume", "topic="+oldTopic, "compare=no"); err != nil {
				return err
			}
			if _, err := r.Daemon.Do(ctx, "cache", "drop", r.View()); err != nil {
				return err
			}
		}
	}
	return s
}

func diskBackfillRows(ctx context.Context, b bench) ([]row, error) {
	slow, fast := b.backfillScenario("cloud disk"), b.backfillScenario("fast disk")
	fast.limits = loopdisk.Limits{}
	results, err := b.runOnDisk(ctx, slow, fast)
	if err != nil {
		return nil, err
	}
	return []row{
		ratioRow("Producer p99 beside a backfill of 64 partitions", "ms", "at most 1.5", slow.name, results[0].p99, fast.name, results[1].p99),
		ratioRow("The same, downloads", "MiB/s", "", slow.name, results[0].fetched, fast.name, results[1].fetched),
	}, nil
}

func diskIdleRows(ctx context.Context, b bench) ([]row, error) {
	s := b.backlogScenario("tierfs")
	s.rate = 0
	s.oldMiB = 1 << 10
	s.duration = 20 * time.Second
	results, err := b.runOnDisk(ctx, s)
	if err != nil {
		return nil, err
	}

	got := results[0]
	return []row{
		ratioRow("The backlog's rate on an idle broker", "MiB/s", "at least 0.9", "tierfs", got.backlog, "the disk", cloudMiB),
		ratioRow("The same with the backup's reads, which come first", "MiB/s", "", "tierfs", got.backlog+got.backup, "the disk", cloudMiB),
	}, nil
}

func diskPartitionsRows(ctx context.Context, b bench) ([]row, error) {
	s := b.backlogScenario("tierfs")
	s.limits = loopdisk.Limits{}
	s.oldMiB = 0
	s.live.partitions = 1000
	s.duration = 2 * time.Minute // two rounds of the backup

	// A virtual machine may reclaim page cache although it has free memory. A lower rate needs less.
	light := s.with("a quarter of the rate", b.binary)
	light.rate /= 4
	results, err := b.runOnDisk(ctx, s, s.with(nativeDir, ""), light)
	if err != nil {
		return nil, err
	}

	got, native := results[0], results[1]
	return []row{
		ratioRow("Producer p99 with the backup, 1,000 partitions on a fast disk", "ms", "at most 2", "tierfs", got.p99, nativeDir, native.p99),
		ratioRow("The same, disk reads", "MiB/s", "at most 0.1", "read", got.read, "produced", got.produced),
		ratioRow("The same at "+light.name, "MiB/s", "at most 0.1", "read", results[2].read, "produced", results[2].produced),
		ratioRow("Write requests, 1,000 partitions", "a second", "at most 1.25", "tierfs", got.writes, nativeDir, native.writes),
	}, nil
}

func diskRollingRows(ctx context.Context, b bench) ([]row, error) {
	s := b.backlogScenario("tierfs")
	s.limits = loopdisk.Limits{} // the cloud disk would itself limit the reads to 0.67 per byte
	s.encoding = encryptedEncoding
	s.oldMiB = 0
	// A segment must outlast its pages in memory, as one of 1 GiB does. Each is sealed once.
	s.live = topicShape{partitions: 24, segmentMiB: 96}
	s.duration = 135 * time.Second
	results, err := b.runOnDisk(ctx, s)
	if err != nil {
		return nil, err
	}
	const what = "Disk reads while segments roll, with the backup and encryption"
	return []row{ratioRow(what, "MiB/s", "at most 1.1", "read", results[0].read, "produced", results[0].produced)}, nil
}
