package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// largeIndexes is the size in bytes of the index files of a segment of 1 GiB.
const largeIndexes = 5_000_000

const sourceTopicID = "dG9waWMtdG9waWMtdG9waQ"

// attachMemoryRun is a store with one partition to attach.
type attachMemoryRun struct {
	bench
	server *s3Server
	link   *proxy.Link

	store   rig.Store
	records int64
}

// attachMemoryRows measures the daemon's memory while it prepares 1,000 segments with large index
// files. The plan attaches one stored partition under many names, which saves most of the uploads.
// The group needs 5.3 GB of disk space.
func attachMemoryRows(ctx context.Context, b bench) (_ []row, err error) {
	const partitions = 50
	segments := b.scaled(20)
	r := &attachMemoryRun{bench: b, records: int64(segments)}
	var stop func() error
	r.server, r.link, stop, err = r.behindLink(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, stop()) }()
	r.store = r.server.at(r.link.Endpoint)
	r.store.Env = append(r.store.Env, "TIERFS_STORE_SHARE=auto")
	if err := r.uploadLargeIndexes(ctx); err != nil {
		return nil, err
	}
	r.link.Latency(scanLatency)
	target, errTarget := r.clusterVolume("target")
	plan, errPlan := r.writePlan(partitions)
	if err := errors.Join(errTarget, errPlan); err != nil {
		return nil, err
	}
	defer func() { err = joined(err, target.unmount()) }()
	if err := target.mount(ctx, b, r.store, "", ""); err != nil {
		return nil, err
	}
	lock, err := os.Create(filepath.Join(target.backingDir, ".lock")) // as a running broker does
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	began := time.Now()
	if _, err := target.d.Do(ctx, "attach", "--plan", plan, target.backingDir); err != nil {
		return nil, err
	}
	took := time.Since(began)
	index, err := os.Stat(filepath.Join(target.backingDir, "copy0-0", segment.FormatBaseOffset(0)+".timeindex"))
	if err != nil || index.Size() != largeIndexes {
		return nil, joined(err, errors.New("the attach has not written the large index files"))
	}
	peak, err := memoryOf(target.d, daemon.Serves, "VmHWM")
	what := fmt.Sprintf("Attach of %d segments with 5 MB of index files each", partitions*segments)
	return []row{
		{what: what, left: "the daemon's peak RSS", unit: "MiB", goal: "at most 300 MiB", lefts: []float64{peak}},
		{what: what, left: "the preparation", unit: "s", lefts: []float64{took.Seconds()}},
	}, err
}

// uploadLargeIndexes stores a partition whose segments have one record and a large time index each.
func (r *attachMemoryRun) uploadLargeIndexes(ctx context.Context) (err error) {
	v, err := r.clusterVolume("source")
	if err != nil {
		return err
	}
	files := map[string][]byte{
		bucket.TopicFile:       []byte("version: 0\ntopic_id: " + sourceTopicID),
		bucket.LeaderEpochFile: []byte("0\n1\n0 0\n"),
	}
	files[segment.FormatBaseOffset(uint64(r.records))+".log"] = nil
	index := make([]byte, largeIndexes)
	for offset := range uint64(r.records) {
		stem := segment.FormatBaseOffset(offset)
		files[stem+".log"] = kafka.EncodeBatch(offset, time.Now(), [][]byte{make([]byte, 1024)})
		files[stem+".index"] = nil
		files[stem+".timeindex"] = index
	}
	checkpoint := fmt.Appendf(nil, "0\n1\ncold 0 %d\n", r.records)
	checkpoints := map[string][]byte{"recovery-point-offset-checkpoint": checkpoint, bucket.WatermarkFile: checkpoint}
	if err := errors.Join(writeFiles(filepath.Join(v.backingDir, "cold-0"), files), writeFiles(v.backingDir, checkpoints)); err != nil {
		return err
	}
	defer func() { err = joined(err, v.unmount()) }()
	if err := v.mount(ctx, r.bench, r.store, "", ""); err != nil {
		return err
	}
	_, err = v.d.Do(ctx, "evict", "--all", v.backingDir)
	return err
}

// clusterVolume creates the empty log directory of a cluster's node 1.
func (r *attachMemoryRun) clusterVolume(cluster string) (*volume, error) {
	root, err := os.MkdirTemp(r.root, cluster)
	if err != nil {
		return nil, err
	}
	v, err := newVolume(root)
	if err != nil {
		return nil, err
	}
	return v, writeFiles(v.backingDir, map[string][]byte{bucket.MetaFile: []byte("version=1\nnode.id=1\ncluster.id=" + cluster)})
}

// writePlan writes a plan that attaches the partition under a number of names.
func (r *attachMemoryRun) writePlan(names int) (path string, err error) {
	var topics []attachplan.Topic
	for i := range names {
		topics = append(topics, attachplan.Topic{
			Name: fmt.Sprint("copy", i), SourceName: "cold", SourceID: sourceTopicID,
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
