package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/format/attachplan"
	"github.com/tierfs/tierfs/internal/format/storefmt"
)

const (
	bulkPerRequest = 10 << 20 // bytes per second
	bulkGoal       = "6"
	bulkTopicID    = "dG9waWMtdG9waWMtdG9waQ"
	// These sizes of a segment are in MiB. A segment is copied with a single PUT, so the attach gets
	// many. Its time includes about two seconds that do not depend on their size.
	downloadedSize, copiedSize = 384, 48
	copiedSegments             = 16
)

// bulkRun is a volume with one evicted partition, whose store limits the rate of each request.
type bulkRun struct {
	bench
	server *s3Server
	link   *proxy.Link

	store   rig.Store
	v       *volume
	objects map[string]int64 // sizes by key
	records int64
}

// bulkRows compares rehydrate, cat and an attach into another bucket with one connection.
func bulkRows(ctx context.Context, b bench) ([]row, error) {
	r := &bulkRun{bench: b}
	downloads, err := r.compare(ctx, "One segment", 1, downloadedSize,
		side{"`rehydrate`", bulkGoal, r.rehydrate}, side{"`cat --format raw`", bulkGoal, r.cat})
	if err != nil {
		return nil, err
	}
	copies, err := r.compare(ctx, fmt.Sprintf("One partition of %d segments", copiedSegments), copiedSegments, copiedSize,
		side{"attach into another bucket", bulkGoal, r.attach})
	return append(downloads, copies...), err
}

// compare measures the sides, which are methods of r, on a new store.
func (r *bulkRun) compare(ctx context.Context, what string, segments, size int, sides ...side) (_ []row, err error) {
	var stop func() error
	r.server, r.link, stop, err = r.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	r.store = r.server.at(r.link.Endpoint)
	r.v, err = r.clusterVolume("source")
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, r.v.unmount()) }()
	if err := r.upload(ctx, segments, size); err != nil {
		return nil, err
	}
	r.link.Latency(scanLatency)
	r.link.PerRequest(bulkPerRequest)
	what = fmt.Sprintf("%s of %d MiB, store at %v and %d MiB/s per request", what, r.scaled(size), scanLatency, bulkPerRequest>>20)
	return compareAll(ctx, r.rounds, what, "MiB/s", append(sides, side{name: "one raw GET", run: r.oneGET})...)
}

// clusterVolume creates the empty log directory of a cluster's node 1.
func (r *bulkRun) clusterVolume(cluster string) (*volume, error) {
	root, err := os.MkdirTemp(r.root, cluster)
	if err != nil {
		return nil, err
	}
	v, err := newVolume(root)
	if err != nil {
		return nil, err
	}
	return v, writeFiles(v.backingDir, map[string][]byte{storefmt.MetaFile: []byte("version=1\nnode.id=1\ncluster.id=" + cluster)})
}

// upload writes and evicts the partition, and leaves the volume mounted.
func (r *bulkRun) upload(ctx context.Context, segments, size int) (err error) {
	batches := r.scaled(piece / 64) // of each MiB
	r.records = int64(2 * segments * size * batches)
	if _, err := r.v.fill("cold-0", segments, size, batches); err != nil {
		return err
	}
	err = writeFiles(r.v.backingDir, map[string][]byte{
		"cold-0/" + storefmt.TopicFile:       []byte("version: 0\ntopic_id: " + bulkTopicID),
		"cold-0/" + storefmt.LeaderEpochFile: []byte("0\n1\n0 0\n"),
		storefmt.WatermarkFile:               fmt.Appendf(nil, "0\n1\ncold 0 %d\n", r.records),
	})
	if err != nil {
		return err
	}
	if err := r.v.mount(ctx, r.bench, r.store, "", ""); err != nil {
		return err
	}
	if _, err := r.v.d.Do(ctx, "evict", "--all", r.v.backingDir); err != nil {
		return err
	}
	if err := r.v.d.Stop(); err != nil { // writes the manifests
		return err
	}
	r.objects, err = r.store.Objects("", ".log")
	if len(r.objects) != segments {
		return joined(err, fmt.Errorf("%d objects of %d segments", len(r.objects), segments))
	}
	return r.v.d.Start(ctx)
}

// oneGET leaves out the time until the response, which a long GET amortizes.
func (r *bulkRun) oneGET(ctx context.Context) (float64, error) {
	raw, err := rawS3(ctx, r.link.Endpoint, r.server.bucket)
	if err != nil {
		return 0, err
	}
	key := slices.Sorted(maps.Keys(r.objects))[0]
	size := min(r.objects[key], bulkPerRequest)
	body, err := raw.GetRange(ctx, key, 0, size)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	err = joined(discard(body, size, make([]byte, discardBuffer)), body.Close())
	return readRate(map[string]int64{key: size}, began), err
}

func (r *bulkRun) rehydrate(ctx context.Context) (float64, error) {
	began := time.Now()
	if _, err := r.v.d.Do(ctx, "rehydrate", r.v.backingDir); err != nil {
		return 0, err
	}
	rate := readRate(r.objects, began)
	_, err := r.v.d.Do(ctx, "evict", "--all", r.v.backingDir)
	return rate, err
}

func (r *bulkRun) cat(ctx context.Context) (float64, error) {
	reader, err := r.storeReader(r.store)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	err = runSilently(reader.cat(ctx, "--format", "raw", "cold"))
	return readRate(r.objects, began), err
}

// attach times the preparation of a plan on a mount with a new bucket. That step makes the copies.
func (r *bulkRun) attach(ctx context.Context) (_ float64, err error) {
	bucket, errBucket := r.server.MakeBucket(ctx)
	target, errTarget := r.clusterVolume("target")
	plan, errPlan := r.writePlan(1)
	if err := errors.Join(errBucket, errTarget, errPlan); err != nil {
		return 0, err
	}
	store := (&s3Server{r.server.Server, bucket}).at(r.link.Endpoint)
	defer func() { err = errors.Join(err, target.unmount(), os.RemoveAll(store.Root)) }()
	if err := target.mount(ctx, r.bench, store, "", ""); err != nil {
		return 0, err
	}
	lock, err := os.Create(filepath.Join(target.backingDir, ".lock")) // as a running broker does
	if err != nil {
		return 0, err
	}
	defer lock.Close()
	began := time.Now()
	if _, err := target.d.Do(ctx, "attach", "--plan", plan, target.backingDir); err != nil {
		return 0, err
	}
	copies, err := store.Objects("", ".log")
	return readRate(copies, began), err
}

// writePlan writes a plan that attaches the partition under a number of names.
func (r *bulkRun) writePlan(names int) (path string, err error) {
	var topics []attachplan.Topic
	for i := range names {
		topics = append(topics, attachplan.Topic{
			Name: fmt.Sprint("copy", i), SourceName: "cold", SourceID: bulkTopicID,
			Partitions: []attachplan.Partition{{Replicas: []int32{1}, End: r.records}},
		})
	}
	plan, err := (&attachplan.Plan{
		Version: attachplan.Version, ID: attachplan.NewID(), Created: time.Now(), Shift: 1,
		Source: attachplan.Source{Store: "s3://" + r.server.bucket + "/tierfs", Prefix: "tierfs", SharePrefix: "tierfs", Cluster: "source"},
		Target: attachplan.Target{Cluster: "target"},
		Topics: topics,
	}).Marshal()
	if err != nil {
		return "", err
	}
	path = filepath.Join(r.root, "plan.json")
	return path, os.WriteFile(path, plan, 0o600)
}
