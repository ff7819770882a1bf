package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/backend"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// The store and the segments of the group upload-backlog. The rate is a tenth of a real store's, so
// that two cores are not the limit.
const (
	backlogLatency     = 30 * time.Millisecond
	backlogRequestRate = 4 << 20
	backlogSegmentSize = 12 << 20
)

// backlogBench uploads backlogs to a store that limits the rate of each request.
type backlogBench struct {
	bench
	server   *s3Server
	endpoint string
}

// sealedBacklog is a volume with sealed segments, none of which is uploaded.
type sealedBacklog struct {
	*volume
	paths []string
	mib   float64 // the size of each segment
}

// uploadBacklogRows compares the upload of a backlog with the rate of one connection. It also
// measures the daemon's memory while all uploads are compressed and encrypted.
func uploadBacklogRows(ctx context.Context, b bench) (rows []row, err error) {
	server, link, stop, err := b.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	link.Latency(backlogLatency)
	link.PerRequest(backlogRequestRate)
	bb := backlogBench{b, server, link.Endpoint}
	one, err := bb.newBacklog(1, 16)
	if err != nil {
		return nil, err
	}
	many, err := bb.newBacklog(16, 2)
	if err != nil {
		return nil, err
	}
	rateOf := func(backlog sealedBacklog) func(context.Context) (float64, error) {
		return func(ctx context.Context) (float64, error) {
			rate, _, err := bb.upload(ctx, backlog, plainEncoding)
			return rate, err
		}
	}
	what := fmt.Sprintf("Upload of a backlog, %v and %d MiB/s per request", backlogLatency, backlogRequestRate>>20)
	rows, err = compareAll(ctx, b.rounds, what, "MiB/s",
		side{name: "1 partition", goal: "4", run: rateOf(one)},
		side{name: "16 partitions", goal: "12", run: rateOf(many)},
		side{name: "one raw PUT", run: func(ctx context.Context) (float64, error) { return bb.putFirst(ctx, one) }})
	if err != nil {
		return nil, err
	}
	link.PerRequest(backlogRequestRate / 4) // the smaller objects must still occupy all connections
	both := encoding{name: "compressed and encrypted", compressed: true, encrypted: true}
	_, peak, err := bb.upload(ctx, many, both)
	return append(rows, row{what: "Daemon during the upload of 16 partitions: peak RSS", unit: "MiB", left: both.name, lefts: []float64{peak}}), err
}

func (bb backlogBench) newBacklog(partitions, segments int) (backlog sealedBacklog, err error) {
	backlog.volume, err = newVolume(filepath.Join(bb.root, fmt.Sprint("backlog-", partitions)))
	if err != nil {
		return backlog, err
	}
	batches := jsonBatches(bb.scaled(backlogSegmentSize), jsonBatchSize, nil)
	for _, batch := range batches {
		backlog.mib += float64(len(batch)) / (1 << 20)
	}
	for n := range partitions {
		paths, err := backlog.fillWith(fmt.Sprint("up-", n), segments, 1, batches)
		if err != nil {
			return backlog, err
		}
		backlog.paths = append(backlog.paths, paths...)
	}
	return backlog, backlog.checkpoint(partitions, "up")
}

// upload uploads a backlog to a new bucket, and then undoes that. It returns the rate in MiB/s from
// the mount until the last marker, and the daemon's peak RSS in MiB.
func (bb backlogBench) upload(ctx context.Context, backlog sealedBacklog, e encoding) (rate, peak float64, err error) {
	store, err := bb.encodedStore(ctx, bb.server, bb.endpoint, e)
	if err != nil {
		return 0, 0, err
	}
	defer func() {
		err = joined(err, backlog.unmount())
		err = joined(err, forget(backlog.backingDir))
		err = joined(err, os.RemoveAll(store.Root))
	}()
	if err := backlog.mountEncoded(ctx, bb.bench, store); err != nil {
		return 0, 0, err
	}
	began := time.Now()
	err = until(ctx, 50*time.Millisecond, func() (bool, error) {
		done, err := backlog.d.Metric(ctx, "tierfs_uploads_total", "result", "ok")
		return int(done) >= len(backlog.paths), err
	})
	if err != nil {
		return 0, 0, err
	}
	rate = backlog.mib * float64(len(backlog.paths)) / time.Since(began).Seconds()
	peak, err = memoryOf(backlog.d, daemon.Serves, "VmHWM")
	return rate, peak, joined(err, backlog.storedAs(ctx, e))
}

// putFirst stores the first segment of a backlog with one PUT, and returns the rate in MiB/s.
func (bb backlogBench) putFirst(ctx context.Context, backlog sealedBacklog) (float64, error) {
	bucketName, err := bb.server.MakeBucket(ctx)
	if err != nil {
		return 0, err
	}
	raw, err := rawS3(ctx, bb.endpoint, bucketName)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	err = put(ctx, raw, backlog.paths[0])
	return backlog.mib / time.Since(began).Seconds(), err
}

// rawS3 opens a bucket at an endpoint for raw requests.
func rawS3(ctx context.Context, endpoint, bucketName string) (*bucket.Bucket, error) {
	raw, _, err := backend.Open(ctx, location.Config{Backend: "s3", ConnectionIdleTimeout: 5 * time.Second, S3: location.S3{
		Bucket: bucketName, Region: s3test.Region, Endpoint: endpoint, URLStyle: "path", CredentialsSource: "static",
		AccessKey: s3test.AccessKey, SecretKey: s3test.SecretKey,
	}}, slog.New(slog.DiscardHandler))
	return bucket.Plain(raw), err
}

func put(ctx context.Context, store objstore.Store, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	body, err := objstore.NewBody(f, info.Size())
	if err != nil {
		return err
	}
	_, err = store.Put(ctx, filepath.Base(path), body, objstore.PutOptions{IfAbsent: true})
	return err
}

// forget removes tierfs' state from an unmounted backing directory whose segments are all local.
func forget(backingDir string) error {
	return filepath.Walk(backingDir, func(path string, info os.FileInfo, err error) error {
		if os.IsNotExist(err) {
			return nil
		} else if err != nil {
			return err
		}
		name := info.Name()
		if strings.HasSuffix(name, ".remote") {
			return fmt.Errorf("%s was evicted", path)
		}
		if strings.HasPrefix(name, ".tierfs") || strings.HasSuffix(name, ".uploaded") {
			if err := os.RemoveAll(path); err != nil {
				return err
			}
			if info.IsDir() {
				return filepath.SkipDir
			}
		}
		return nil
	})
}
