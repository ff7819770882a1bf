package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/minio/crc64nvme"
	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/segment"
)

// minUploadCPU returns the CPU milliseconds per GiB of the least that an upload of an uncached Kafka
// segment must do. A first pass reads it from the disk, verifies its batches, and computes the
// marker's digest and the store's checksum. A raw PUT then sends it from the page cache.
func minUploadCPU(ctx context.Context, server *s3Server, path string) (verify, send float64, err error) {
	store, err := rawS3(ctx, server.Endpoint, server.bucket)
	if err != nil {
		return 0, 0, err
	}
	f, err := os.Open(path)
	if err != nil {
		return 0, 0, err
	}
	defer f.Close()
	if err := rig.DropFile(path); err != nil {
		return 0, 0, err
	}
	began := ownCPUTime()
	body, err := verifiedBody(f)
	if err != nil {
		return 0, 0, err
	}
	verified := ownCPUTime()
	err = store.Put(ctx, filepath.Base(path), body, objstore.PutOptions{})
	perGiB := func(d time.Duration) float64 { return d.Seconds() * 1000 * (1 << 30) / float64(body.Size) }
	return perGiB(verified - began), perGiB(ownCPUTime() - verified), err
}

// verifiedBody makes the first pass of an upload over a Kafka segment with the base offset 0.
func verifiedBody(f *os.File) (objstore.Body, error) {
	info, err := f.Stat()
	if err != nil {
		return objstore.Body{}, err
	}
	crc := crc64nvme.New()
	if _, err := segment.Walk(io.TeeReader(f, io.MultiWriter(crc, xxh3.New())), info.Size(), 0, segment.Kafka, nil); err != nil {
		return objstore.Body{}, fmt.Errorf("%s: %w", f.Name(), err)
	}
	return objstore.Body{R: f, Size: info.Size(), CRC64NVME: crc.Sum64()}, nil
}

// ownCPUTime returns the CPU time that this process has used.
func ownCPUTime() time.Duration {
	var usage unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &usage) // cannot fail with these arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
