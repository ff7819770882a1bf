package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"time"

	"github.com/minio/crc64nvme"
	"github.com/zeebo/xxh3"
	"golang.org/x/crypto/chacha20poly1305"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/testserver"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/s3/s3test"
	"github.com/tierfs/tierfs/segment"
)

// minUploadCost returns what this process uses for the least that an upload of an uncached Kafka
// segment must do. A first pass reads it from the disk, verifies its batches, and computes the
// marker's digest and the store's checksum. A raw PUT then sends it from the page cache.
func minUploadCost(ctx context.Context, path string) (_ usage, err error) {
	process, endpoint, err := startSinkProcess()
	if err != nil {
		return usage{}, err
	}
	defer func() { err = joined(err, process.Stop()) }()
	store, err := rawS3(ctx, endpoint, s3test.Bucket)
	if err != nil {
		return usage{}, err
	}
	f, err := os.Open(path)
	if err != nil {
		return usage{}, err
	}
	defer f.Close()
	if err := rig.DropFile(path); err != nil {
		return usage{}, err
	}
	return usageDuring(os.Getpid(), func() error {
		body, err := verifiedBody(f)
		if err != nil {
			return err
		}
		return store.Put(ctx, filepath.Base(path), body, objstore.PutOptions{})
	})
}

// verifiedBody makes the first pass of an upload over a Kafka segment with the base offset 0.
func verifiedBody(f *os.File) (objstore.Body, error) {
	info, err := f.Stat()
	if err != nil {
		return objstore.Body{}, err
	}
	crc := crc64nvme.New()
	hashed := io.TeeReader(f, io.MultiWriter(crc, xxh3.New()))
	if _, err := segment.Walk(hashed, info.Size(), 0, segment.Kafka, nil); err != nil {
		return objstore.Body{}, fmt.Errorf("%s: %w", f.Name(), err)
	}
	return objstore.Body{R: f, Size: info.Size(), CRC64NVME: crc.Sum64()}, nil
}

// minEncryptionCost returns what this process uses for the least that encryption must add to the
// upload of a cached segment. A PUT needs the checksum of the ciphertext in advance, and a full disk
// has no space for the ciphertext. One more pass therefore reads the segment, checks that it is
// unchanged, and seals it for that checksum. The PUT then seals it again.
func minEncryptionCost(path string) (usage, error) {
	const chunk = 64 << 10
	aead, err := chacha20poly1305.New(make([]byte, chacha20poly1305.KeySize))
	if err != nil {
		return usage{}, err
	}
	f, err := os.Open(path)
	if err != nil {
		return usage{}, err
	}
	defer f.Close()
	size, err := io.Copy(io.Discard, f) // loads it into the page cache
	if err != nil {
		return usage{}, err
	}
	return usageDuring(os.Getpid(), func() error {
		buf := make([]byte, chunk, chunk+aead.Overhead())
		nonce := make([]byte, aead.NonceSize())
		var plain, sealed uint64
		for off := int64(0); off+chunk <= size; off += chunk {
			if _, err := f.ReadAt(buf, off); err != nil {
				return err
			}
			plain = crc64nvme.Update(plain, buf)
			sealed = crc64nvme.Update(sealed, aead.Seal(buf[:0], nonce, buf, nil))
		}
		_, err := sealTime(int(size))
		return err
	})
}

// startSinkProcess starts a sink in a process of its own, so that a floor's CPU time excludes it.
func startSinkProcess() (_ *testserver.Process, endpoint string, err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, "", err
	}
	return testserver.Start(exec.Command(self, "sink"), "listening on ")
}

// runSink is what such a process does, until it gets SIGTERM.
func runSink([]string) error {
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM)
	defer stop()
	s := startSink()
	defer s.Close()
	fmt.Println("listening on", s.URL)
	<-ctx.Done()
	return nil
}

// usage is what a process has used.
type usage struct {
	cpu        time.Duration
	diskReads  int64 // in bytes; reads from the page cache do not count
	diskWrites int64 // in bytes
}

// usageDuring returns what a process uses while work runs.
func usageDuring(pid int, work func() error) (usage, error) {
	before, err := usageOf(pid)
	if err != nil {
		return usage{}, err
	}
	if err := work(); err != nil {
		return usage{}, err
	}
	after, err := usageOf(pid)
	return usage{after.cpu - before.cpu, after.diskReads - before.diskReads, after.diskWrites - before.diskWrites}, err
}

// usageOf returns what a process has used since it began.
func usageOf(pid int) (usage, error) {
	var cpu unix.Timespec
	clock := int32(^pid<<3 | 2) // as clock_getcpuclockid(3) computes it
	if err := unix.ClockGettime(clock, &cpu); err != nil {
		return usage{}, fmt.Errorf("CPU time of process %d: %w", pid, err)
	}
	counters, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err != nil {
		return usage{}, err
	}
	used := usage{cpu: time.Duration(cpu.Nano())}
	for name, counter := range map[string]*int64{"read_bytes": &used.diskReads, "write_bytes": &used.diskWrites} {
		_, value, _ := strings.Cut(string(counters), "\n"+name+":")
		if _, err := fmt.Sscan(value, counter); err != nil {
			return usage{}, fmt.Errorf("%s of process %d: %w", name, pid, err)
		}
	}
	return used, nil
}
