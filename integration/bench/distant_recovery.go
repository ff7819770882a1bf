package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/rig"
)

const (
	recoveryInterval = 10 * time.Second // of the backup
	recoveryTimeout  = 2 * time.Minute
)

// distantRecoveryRows shows whether tierfs recovers from two ordinary events on a disk with 25 ms of
// latency.
func distantRecoveryRows(ctx context.Context, b bench) (rows []row, _ error) {
	versions, err := b.versions(ctx)
	if err != nil {
		return nil, err
	}

	for _, c := range []struct {
		what, unit, goal string
		size             int64
		measure          func(context.Context, bench, diskVolume) (float64, error)
	}{
		{"Time until the backup has caught up after a pause of a minute (120 means never)", "s", "below 120", cloudSize, catchUp},
		{"Writes before ENOSPC after a restart on a nearly full disk (3,072 means no error)", "MiB", "3,072", 4 << 30, fillAfterRestart},
	} {
		for _, v := range versions[:2] {
			var result float64
			err := v.onDiskVolume(ctx, c.size, func(d diskVolume) (err error) {
				result, err = c.measure(ctx, v.bench, d)
				return err
			})
			if err != nil {
				return nil, err
			}
			v.progress(c.what, result)
			rows = append(rows, row{what: c.what, unit: c.unit, goal: c.goal, left: v.name, lefts: []float64{result}})
		}
	}
	return rows, nil
}

// catchUp pauses a mount beside a writer, and returns the seconds from its resumption until the backup
// is less than two intervals old.
func catchUp(ctx context.Context, b bench, d diskVolume) (seconds float64, err error) {
	settings := fmt.Sprintf("[backup]\nenabled = true\ninterval = \"%.0f s\"\n", recoveryInterval.Seconds())
	if err := joined(d.setClusterID(), d.mount(ctx, b, sinkStore(d.sink.URL), `layout = "kafka"`, settings)); err != nil {
		return 0, err
	}
	topic, err := newHotTopic(d.backingDir, 4, segmentBytes)
	if err != nil {
		return 0, err
	}
	defer func() { err = joined(err, topic.close()) }()

	_, err = d.d.Do(ctx, "pause", d.backingDir)
	if err := joined(err, d.disk.Limit(withLatency(25*time.Millisecond))); err != nil {
		return 0, err
	}
	err = topic.produceUntil(ctx, distantRate, func(elapsed time.Duration) (bool, error) { return elapsed >= time.Minute, nil })
	if err != nil {
		return 0, err
	}
	if _, err := d.d.Do(ctx, "resume", d.backingDir); err != nil {
		return 0, err
	}

	wasBehind := false // the age is updated only every few seconds
	err = topic.produceUntil(ctx, distantRate, func(elapsed time.Duration) (bool, error) {
		seconds = min(elapsed, recoveryTimeout).Seconds()
		age, err := d.d.Metric(ctx, "tierfs_backup_age_seconds")
		isBehind := age >= 2*recoveryInterval.Seconds()
		wasBehind = wasBehind || isBehind
		return (wasBehind && !isBehind) || elapsed >= recoveryTimeout, err
	})
	return seconds, err
}

// fillAfterRestart restarts the daemon of a disk with 1.5 GiB of uploaded segments, and writes
// 3 GiB to another topic at 20 MiB/s. It returns the MiB that were written.
func fillAfterRestart(ctx context.Context, b bench, d diskVolume) (mib float64, err error) {
	const uploaded, written = 1536 << 20, 3 << 30
	if _, err := d.fill("big-0", uploaded/segmentBytes, 1, piece); err != nil {
		return 0, err
	}
	if err := d.mount(ctx, b, sinkStore(d.sink.URL), `layout = "kafka"`, keepLocal); err != nil {
		return 0, err
	}

	err = until(ctx, 100*time.Millisecond, func() (bool, error) {
		status, err := d.d.Status(ctx)
		return status.Segments["uploaded"] == uploaded/segmentBytes, err
	})
	if err := errors.Join(err, rig.DropPages(d.backingDir), d.disk.Limit(withLatency(25*time.Millisecond))); err != nil {
		return 0, err
	}
	if _, err := d.d.Do(ctx, "reload", "--restart", d.backingDir); err != nil {
		return 0, err
	}

	topic, err := newHotTopic(d.backingDir, 8, segmentBytes/2)
	if err != nil {
		return 0, err
	}
	topic.sealed = []string{"big 0"}
	err = topic.produceUntil(ctx, 20<<20, func(time.Duration) (bool, error) { return topic.size() >= written, nil })
	if err = joined(err, topic.close()); errors.Is(err, unix.ENOSPC) {
		err = nil
	}
	return float64(min(topic.size(), written) >> 20), err
}
