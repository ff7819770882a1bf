package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/ledger"
	"github.com/tierfs/tierfs/integration/rig"
	"github.com/tierfs/tierfs/internal/kafkabatch"
	"github.com/tierfs/tierfs/segment"
)

const (
	attachPartitions = 1000
	attachSegments   = 100 // of each partition, with one record each
)

// attachRows times the attach of a topic with very many segments to a broker of another cluster,
// until the broker serves every partition.
func attachRows(ctx context.Context, b bench) (rows []row, err error) {
	bucket, err := b.bucket()
	if err != nil {
		return nil, err
	}
	store, partitions := rig.FS(bucket), b.scaled(attachPartitions)
	store.Env = append(store.Env, "TIERFS_STORE_SHARE=auto")
	if err := archive(ctx, b, store, partitions); err != nil {
		return nil, err
	}
	r, err := brokerRig(ctx, b.install, filepath.Join(b.root, "attach-target"), b.binary, store, "", "")
	if err != nil {
		return nil, err
	}
	defer func() { err = joined(err, r.Close()) }()
	began := time.Now()
	if _, err := r.Daemon.Do(ctx, "attach", "--from", store.URL(), "--bootstrap-server", r.Bootstrap(), r.View()); err != nil {
		return nil, err
	}
	offsets, err := ledger.New(int32(partitions), 0).Offsets(ctx, ledger.Target{Options: []kgo.Opt{kgo.SeedBrokers(r.Bootstrap())}, Topic: "archive"})
	if err != nil {
		return nil, err
	}
	took := time.Since(began).Seconds()
	for partition, end := range offsets.End {
		if end != attachSegments {
			return nil, fmt.Errorf("partition %d ends at offset %d instead of %d", partition, end, attachSegments)
		}
	}
	fetched, err := r.Daemon.Metric(ctx, "tierfs_fetched_bytes_total")
	what := fmt.Sprintf("attach of %d partitions with %d segments, one replica: ", partitions, partitions*attachSegments)
	return []row{
		{what: what + "until all are served", unit: "s", goal: "at most 120 s", lefts: []float64{took}},
		{what: what + "records that the broker read from the store", unit: "bytes", goal: "0", lefts: []float64{fetched}},
	}, err
}

// archive has a mount upload the topic "archive" of a cluster that no longer runs.
func archive(ctx context.Context, b bench, store rig.Store, partitions int) (err error) {
	v := &volume{source: filepath.Join(b.root, "attach-source")}
	var checkpoint strings.Builder
	fmt.Fprintf(&checkpoint, "0\n%d\n", partitions)
	for p := range partitions {
		fmt.Fprintf(&checkpoint, "archive %d %d\n", p, attachSegments)
		if err := writeFiles(filepath.Join(v.source, fmt.Sprint("archive-", p)), archivedPartition()); err != nil {
			return err
		}
	}
	err = writeFiles(v.source, map[string][]byte{
		"meta.properties":                  []byte("version=1\nnode.id=1\ncluster.id=YXJjaGl2ZS1hcmNoaXZlLQ\n"),
		"recovery-point-offset-checkpoint": []byte(checkpoint.String()), "replication-offset-checkpoint": []byte(checkpoint.String()),
	})
	if err != nil {
		return err
	}
	defer func() { err = joined(err, v.unmount()) }()
	if err := v.mount(ctx, b, store, "", "[upload]\nconcurrency = 32\n[housekeeping]\nmanifest_upload_interval = \"10 s\"\n"); err != nil {
		return err
	}
	_, err = v.d.Do(ctx, "evict", "--all", v.source)
	return err
}

// archivedPartition returns the files of one partition, by name.
func archivedPartition() map[string][]byte {
	noProducers := make([]byte, 10) // a producer snapshot: version, checksum, number of entries
	binary.BigEndian.PutUint16(noProducers, 1)
	binary.BigEndian.PutUint32(noProducers[2:], crc32.Checksum(noProducers[6:], crc32.MakeTable(crc32.Castagnoli)))
	files := map[string][]byte{
		"partition.metadata":                       []byte("version: 0\ntopic_id: dG9waWMtdG9waWMtdG9waQ"),
		"leader-epoch-checkpoint":                  []byte("0\n1\n0 0\n"),
		segment.Stem(attachSegments) + ".log":      nil,
		segment.Stem(attachSegments) + ".snapshot": noProducers,
	}
	now := time.Now()
	for offset := range uint64(attachSegments) {
		stem := segment.Stem(offset)
		files[stem+".log"] = kafkabatch.Encode(offset, now, [][]byte{make([]byte, 1024)})
		files[stem+".index"] = nil
		files[stem+".timeindex"] = append(binary.BigEndian.AppendUint64(nil, uint64(now.UnixMilli())), 0, 0, 0, 0)
	}
	return files
}

func writeFiles(dir string, files map[string][]byte) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o644); err != nil {
			return err
		}
	}
	return nil
}
