package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/integration/internal/binaries"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/segment/segmenttest"
)

// producerBestPossibleRows compares a producer on a mount with one under a daemon that discards writes,
// which has only the costs of FUSE. The floors add the work that no daemon can avoid.
func producerBestPossibleRows(ctx context.Context, b bench) (rows []row, err error) {
	const batch = 256 << 10
	discarding, err := b.built.Get(ctx, binaries.Discarding)
	if err != nil {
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
	mounted := producer(b, "", rigs[0], batch)
	baseline := producer(b, "a daemon that discards writes", rigs[1], batch)
	after := func(command, name, goal string) side {
		return side{name: name, goal: goal, run: func(ctx context.Context) (float64, error) {
			if _, err := rigs[0].Daemon.Do(ctx, command, rigs[0].View()); err != nil {
				return 0, err
			}
			return mounted.run(ctx)
		}}
	}
	log, _, _ := segmenttest.Kafka(0, segmentBytes/batch, 8, batch/8)
	beside := func(name string, store objstore.Store) side {
		var pace time.Duration // zero in the warm-up round, which is not counted
		return side{name: name, run: func(ctx context.Context) (float64, error) {
			rate, err := b.duringSegmentWrites(ctx, baseline, log, pace, store)
			if err == nil {
				pace = time.Duration(float64(len(log)) / (1 << 20) / rate * float64(time.Second))
			}
			return rate, err
		}}
	}
	rounds := 3 * b.rounds // the rounds vary by more than the distance to the floors
	return compareAll(ctx, rounds, "Kafka producer, 256 KiB batches", "MiB/s",
		after("pause", "uploads paused", "0.9 (aim 0.97)"), beside("floor, beside plain writes of as much", nil),
		after("resume", "with uploads", "0.85 (aim 0.92)"), beside("floor, beside plain writes, verification and raw PUTs", store.raw),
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

// duringSegmentWrites measures a producer while as many copies of a segment are written and fsynced as
// the producer fills, one in each interval of pace. Unless store is nil, a second goroutine verifies
// and puts each copy once its interval has ended, except for the last one of each partition. Like a
// daemon's uploads, these may lag behind the producer.
func (b bench) duringSegmentWrites(ctx context.Context, producer side, log []byte, pace time.Duration, store objstore.Store) (_ float64, err error) {
	dir, err := os.MkdirTemp(b.root, "segments-")
	if err != nil {
		return 0, err
	}
	defer func() { err = joined(err, os.RemoveAll(dir)) }()
	segments := b.scaled(producedBytes) / segmentBytes
	sealed := make(chan string, segments)
	var keys []string
	var group errgroup.Group
	group.Go(func() error {
		defer close(sealed)
		began := time.Now()
		for n := range segments {
			path := filepath.Join(dir, fmt.Sprint(n))
			if err := writeSynced(path, log); err != nil {
				return err
			}
			time.Sleep(time.Until(began.Add(time.Duration(n+1) * pace)))
			if store != nil && n < segments-producedPartitions {
				sealed <- path
			}
		}
		return nil
	})
	group.Go(func() error {
		for path := range sealed {
			if err := putVerified(ctx, store, path); err != nil {
				return err
			}
			keys = append(keys, filepath.Base(path))
		}
		return nil
	})
	rate, err := producer.run(ctx)
	err = joined(err, group.Wait())
	for _, key := range keys {
		err = joined(err, store.Delete(ctx, key))
	}
	return rate, err
}

// writeSynced creates a file with writes of 1 MiB, like the kernel's write-back, and fsyncs it.
func writeSynced(path string, data []byte) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	for part := range slices.Chunk(data, 1<<20) {
		if _, err := f.Write(part); err != nil {
			return joined(err, f.Close())
		}
	}
	return joined(f.Sync(), f.Close())
}

// putVerified verifies a segment, and puts it under its file name.
func putVerified(ctx context.Context, store objstore.Store, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	body, err := verifiedBody(f)
	if err != nil {
		return err
	}
	return store.Put(ctx, filepath.Base(path), body, objstore.PutOptions{})
}
