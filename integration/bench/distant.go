package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/tierfs/tierfs/integration/internal/loopdisk"
)

// These groups run on disks of 150 MiB/s whose requests are expensive.

// distantRate is the ingest of their broker, in bytes per second.
const distantRate = 14 << 20

// keepLocal evicts segments only from a nearly full disk.
const keepLocal = "[retention]\ndefault_local_retention_age = \"unlimited\"\n"

func withLatency(latency time.Duration) loopdisk.Limits {
	return loopdisk.Limits{MiB: 150, IOPS: 3000, Latency: latency}
}

func withSeeks() loopdisk.Limits {
	return loopdisk.Limits{MiB: 150, IOPS: 3000, Seek: 10 * time.Millisecond}
}

// distantProducerRows repeats the producer's rows of the cloud disk.
func distantProducerRows(ctx context.Context, b bench) (rows []row, _ error) {
	for _, disk := range []struct {
		name   string
		limits loopdisk.Limits
	}{{"25 ms of latency", withLatency(25 * time.Millisecond)}, {"10 ms seeks", withSeeks()}} {
		s := b.backlogScenario("tierfs")
		s.limits = disk.limits
		s.rate = distantRate
		s.oldMiB = 3 << 10
		s.duration = 25 * time.Second // about as long as the backlog lasts
		results, err := b.runOnDisk(ctx, s, s.with(nativeDir, ""))
		if err != nil {
			return nil, err
		}

		got, native := results[0], results[1]
		rows = append(rows, latencyRows("while a backlog uploads, "+disk.name, "tierfs", got, native)...)
		rows = append(rows, ratioRow("The same, disk reads", "MiB/s", "at least 1", "read", got.read, "produced", got.produced))
	}
	return rows, nil
}

// A version is a tierfs that a group measures.
type version struct {
	bench
	name string
}

// versions returns this tierfs, the last release, and the last one without a pacer.
func (b bench) versions(ctx context.Context) ([]version, error) {
	last, err := b.ofLastRelease(ctx)
	if err != nil {
		return nil, err
	}
	control, err := b.ofRelease(ctx, unpaced, unpacedCommit)
	return []version{{b, "tierfs"}, {last, lastRelease}, {control, unpaced}}, err
}

// A diskVolume is a log directory without a broker, on a cloud disk of its own.
type diskVolume struct {
	*volume
	disk *loopdisk.Cloud
	sink *sink
}

// onDiskVolume runs a measurement with a new volume on a disk of size bytes.
func (b bench) onDiskVolume(ctx context.Context, size int64, measure func(diskVolume) error) (err error) {
	disk, err := b.startCloudDisk(ctx, "xfs", size)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, disk.Close(), b.removeData()) }()

	v, err := newVolume(disk.Point)
	if err != nil {
		return err
	}
	s := startSink()
	defer s.Close()

	err = measure(diskVolume{v, disk, s})
	return errors.Join(err, disk.Limit(loopdisk.Limits{}), v.unmount())
}

// progress prints the result of one side, because a group takes minutes.
func (v version) progress(what string, result any) {
	fmt.Fprintf(os.Stderr, "%s, %s: %+.4v\n", what, v.name, result)
}
