package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/tierfs/tierfs/integration/daemon"
	"github.com/tierfs/tierfs/integration/rig"
	"github.com/tierfs/tierfs/objstore"
)

// producerFloorRows compares a producer on a mount with one under a daemon that discards writes,
// which has only the costs of FUSE. The floors add the work that no daemon can avoid.
func producerFloorRows(ctx context.Context, b bench) (rows []row, err error) {
	const batch = 256 << 10
	discarding := filepath.Join(b.root, "tierfs-discarding")
	if err := daemon.BuildDiscarding(ctx, discarding); err != nil {
		return nil, err
	}
	var rigs []*rig.Rig
	for _, binary := range []string{b.binary, discarding} {
		r, startErr := b.warmPausedBroker(ctx, binary)
		if r != nil {
			defer func() { err = joined(err, r.Close()) }()
		}
		if startErr != nil {
			return nil, startErr
		}
		rigs = append(rigs, r)
	}
	store, err := b.fsTarget(ctx)
	if err != nil {
		return nil, err
	}
	mounted, baseline := producer(b, "", rigs[0], batch), producer(b, "a daemon that discards writes", rigs[1], batch)
	after := func(command, name, goal string) side {
		return side{name: name, goal: goal, run: func(ctx context.Context) (float64, error) {
			if _, err := rigs[0].Daemon.Do(ctx, command, rigs[0].View()); err != nil {
				return 0, err
			}
			return mounted.run(ctx)
		}}
	}
	beside := func(name string, store objstore.Store) side {
		return side{name: name, run: func(ctx context.Context) (float64, error) {
			written := make(chan error)
			go func() { written <- b.writeSegments(ctx, store) }()
			rate, err := baseline.run(ctx)
			return rate, joined(err, <-written)
		}}
	}
	rounds := 3 * b.rounds // the rounds vary by more than the distance to the floors
	return compareAll(ctx, rounds, "Kafka producer, 256 KiB batches", "MiB/s",
		after("pause", "uploads paused", "0.9 (aim 0.97)"), beside("floor, beside plain writes of as much", nil),
		after("resume", "with uploads", "0.85 (aim 0.92)"), beside("floor, beside plain writes and raw PUTs of as much", store.raw),
		baseline)
}

// warmPausedBroker returns a warmed-up broker on a mount whose uploads are paused. The caller must
// close a non-nil rig, even after an error.
func (b bench) warmPausedBroker(ctx context.Context, binary string) (*rig.Rig, error) {
	bucket, err := b.bucket()
	if err != nil {
		return nil, err
	}
	root := filepath.Join(b.root, "floor-"+filepath.Base(bucket))
	r, err := brokerRig(ctx, b.install, root, binary, rig.FS(bucket), writesSetting(writeback), "")
	if err != nil {
		return nil, err
	}
	_, err = r.Daemon.Do(ctx, "pause", r.View())
	err = joined(err, writesAs(ctx, r.Daemon, writeback))
	warm := producer(b, "warm", r, 128<<10)
	for n := 0; n < warmUps && err == nil; n++ {
		_, err = warm.run(ctx)
	}
	return r, err
}

// writeSegments writes and fsyncs as many segments as a producer fills in a round. It also puts each
// of them, unless store is nil.
func (b bench) writeSegments(ctx context.Context, store objstore.Store) (err error) {
	buf := make([]byte, 1<<20)
	for i := 0; i < b.scaled(producedBytes)/segmentBytes && err == nil; i++ {
		var f *os.File
		if f, err = os.Create(filepath.Join(b.root, fmt.Sprint("floor-segment-", i))); err != nil {
			return err
		}
		for n := 0; n < segmentBytes && err == nil; n += len(buf) {
			_, err = f.Write(buf)
		}
		if err = joined(joined(err, f.Sync()), f.Close()); err == nil && store != nil {
			err = joined(put(ctx, store, f.Name()), store.Delete(ctx, filepath.Base(f.Name())))
		}
		err = joined(err, os.Remove(f.Name()))
	}
	return err
}
