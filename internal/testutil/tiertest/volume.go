// Package tiertest generates volumes that look as if they had been tiered for a long time, for
// tests and benchmarks that need many segments. It writes the files directly, without a broker,
// uploads or fsyncs. It also creates small file systems for full-disk tests.
//
// Package backing defines the on-disk format.
package tiertest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/marker"
)

const (
	perSegment = 1_000_000 // records
	// SegmentSize is the size of each remote segment as the broker sees it, in bytes.
	SegmentSize = 1 << 30
	// writers is the number of directories that are written in parallel. More writers would only
	// contend with each other.
	writers = 2
	// id is the volume's id. It can be fixed, because a machine has only one such volume at a time.
	id = "00112233445566778899aabbccddeeff"
)

// Plan describes the volume that Generate writes.
type Plan struct {
	Prefix     string // the prefix of the store's keys
	Partitions int    // the number of partitions of the only topic, "t"
	Segments   int    // remote segments per partition, in addition to an empty active segment
	// Bucket is the path of a directory store in which the objects are created as sparse files. If
	// it is empty, no objects are created.
	Bucket string
}

// Generate turns the empty directory root into a Kafka log directory that has been tiered for a long
// time. Each partition has remote segments with their index files, and an active segment.
func Generate(root string, plan Plan) error {
	for _, dir := range []string{".tierfs", ".tierfs/partitions"} {
		if err := os.Mkdir(filepath.Join(root, dir), 0o700); err != nil {
			return err
		}
	}
	properties := []byte("version=1\nnode.id=1\n")
	if err := os.WriteFile(filepath.Join(root, "meta.properties"), properties, 0o644); err != nil {
		return err
	}
	if err := writeJSON(filepath.Join(root, ".tierfs/volume"), backing.Identity{ID: id, Name: id}); err != nil {
		return err
	}
	var g errgroup.Group
	g.SetLimit(writers)
	for n := range plan.Partitions {
		g.Go(func() error { return plan.partition(root, fmt.Sprintf("t-%d", n)) })
	}
	return g.Wait()
}

func (plan Plan) partition(root, name string) error {
	inc := marker.NewIncarnation()
	dir := filepath.Join(root, name)
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	registration := bucket.Registration{Prefix: bucket.PartitionKey(plan.Prefix, id, name, inc), Path: name, Layout: layout.Kafka}
	if err := writeJSON(filepath.Join(root, ".tierfs/partitions", inc.String()), registration); err != nil {
		return err
	}
	state := backing.PartitionState{Incarnation: inc.String()}
	if err := writeJSON(filepath.Join(dir, backing.PartitionFile), state); err != nil {
		return err
	}
	o := objects{bucket: plan.Bucket, registration: registration, first: map[string]string{}}
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	for i := range plan.Segments {
		rec, err := writeEvicted(fd, inc, uint64(i)*perSegment)
		if err == nil && plan.Bucket != "" {
			err = o.add(rec)
		}
		if err != nil {
			return err
		}
	}
	active := filepath.Join(dir, segment.FormatBaseOffset(uint64(plan.Segments)*perSegment))
	for _, suffix := range []string{".log", ".index", ".timeindex"} {
		if err := os.WriteFile(active+suffix, nil, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// writeEvicted writes an evicted segment and its index files into an open directory.
func writeEvicted(dir int, inc marker.Incarnation, start uint64) (marker.Marker, error) {
	index := []byte("\x00\x00\x00\x00\x00\x00\x00\x00")
	rec := marker.Marker{
		Start: start, End: start + perSegment - 1, Size: SegmentSize, IndexSize: int64(len(index)),
		FirstTimestamp: int64(start), MaxTimestamp: int64(start) + perSegment, Incarnation: inc, UploadID: marker.NewUploadID(),
	}
	bytes := rec.Marshal()
	baseName := segment.FormatBaseOffset(start)
	if err := writeFile(dir, baseName+backing.RemoteSuffix, bytes[:]); err != nil {
		return rec, err
	}
	if err := writeFile(dir, baseName+".index", index); err != nil {
		return rec, err
	}
	return rec, writeFile(dir, baseName+".timeindex", index)
}

// writeFile is os.WriteFile for a new file in an open directory. It needs only three system calls,
// because there may be millions of files.
func writeFile(dir int, name string, content []byte) error {
	fd, err := unix.Openat(dir, name, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY|unix.O_CLOEXEC, 0o644)
	if err != nil {
		return &os.PathError{Op: "create", Path: name, Err: err}
	}
	_, err = unix.Write(fd, content)
	return errors.Join(err, unix.Close(fd))
}

// objects creates the objects of a partition in a directory store. The objects are hard links to a
// few sparse files.
type objects struct {
	bucket       string
	registration bucket.Registration
	first        map[string]string // the path of the first object with each suffix
}

func (o *objects) add(rec marker.Marker) error {
	for _, object := range remote.Of(o.registration, rec).Objects() {
		path := filepath.Join(o.bucket, object.Key)
		if first := o.first[object.Suffix]; first != "" {
			if err := os.Link(first, path); err != nil {
				return err
			}
			continue
		}
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(path, nil, 0o644); err != nil {
			return err
		}
		if err := os.Truncate(path, object.Size); err != nil {
			return err
		}
		o.first[object.Suffix] = path
	}
	return nil
}

func writeJSON(path string, from any) error {
	b, err := json.Marshal(from)
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(b, '\n'), 0o600)
}
