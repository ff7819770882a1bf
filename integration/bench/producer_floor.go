package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minio/crc64nvme"
	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/s3/s3test"
	"github.com/tierfs/tierfs/segment"
)

// uploadPlainly has this process upload each segment of a topic that tierfs does not upload, as
// soon as it is sealed. It does only what every uploader must do, so the producer's throughput is a
// floor.
func (t *producerTopic) uploadPlainly(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var completed atomic.Int64
	t.sink = startSink()
	t.completed = func(context.Context) (float64, error) { return float64(completed.Load()), context.Cause(ctx) }
	var uploader sync.WaitGroup
	uploader.Go(func() { cancel(t.follow(ctx, &completed)) })
	return func() {
		cancel(nil)
		uploader.Wait()
		t.sink.Close()
	}
}

// follow uploads the sealed segments until it fails or ctx ends.
func (t *producerTopic) follow(ctx context.Context, completed *atomic.Int64) error {
	store, err := rawS3(ctx, t.sink.URL, s3test.Bucket)
	if err != nil {
		return err
	}
	last := ""
	return until(ctx, 50*time.Millisecond, func() (bool, error) {
		paths, err := t.sealedSegments(t.dir.backingDir)
		for _, path := range paths {
			if path <= last {
				continue
			}
			size, err := t.uploadSegment(ctx, store, path)
			if err != nil {
				return false, fmt.Errorf("the floor's upload of %s: %w", path, err)
			}
			completed.Add(size)
			last = path
		}
		return false, err
	})
}

// uploadSegment reads a backing file once from the disk, to verify its batches and to compute the
// marker's digest and the store's checksum. It then sends the file from the page cache.
func (t *producerTopic) uploadSegment(ctx context.Context, store objstore.Store, path string) (size int64, err error) {
	key := path[len(t.dir.backingDir)+1:]
	mounted, err := os.Open(filepath.Join(t.dir.path, key))
	if err != nil {
		return 0, err
	}
	if err := joined(mounted.Sync(), mounted.Close()); err != nil { // completes the backing file
		return 0, err
	}
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	baseOffset, _, _ := segment.ParseBaseOffset(info.Name())
	crc := crc64nvme.New()
	hashed := io.TeeReader(f, io.MultiWriter(crc, xxh3.New()))
	if _, err := segment.Walk(hashed, info.Size(), baseOffset, segment.Kafka, nil); err != nil {
		return 0, err
	}
	err = store.Put(ctx, key, objstore.Body{R: f, Size: info.Size(), CRC64NVME: crc.Sum64()}, objstore.PutOptions{})
	return info.Size(), joined(err, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
}
