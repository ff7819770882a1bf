// Package tiertest writes volumes as a long life leaves them, for tests and
// benchmarks that need many segments: files are written straight, without a broker,
// an upload or an fsync. It also makes the small disks that fill up.
//
// The form on disk is that of package source.
package tiertest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/remote"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

const (
	perSegment = 1_000_000 // records
	// SegmentSize is what the broker sees of each remote segment, in bytes.
	SegmentSize = 1 << 30
	// writers is how many directories are written at once; more only wait for each other.
	writers = 2
	// id is the volume's; there is only ever one of them on a machine.
	id = "00112233445566778899aabbccddeeff"
)

// Plan says what Plant writes.
type Plan struct {
	Prefix     string // of the store's keys
	Partitions int    // of one topic, "t"
	Segments   int    // remote ones in each, beside an empty active one
	// Bucket is the directory of a store that gets the objects, without their bytes. "": they do not exist.
	Bucket string
}

// Plant makes the empty directory root a Kafka log directory that was tiered for
// long: each partition has remote segments with their index files, and an active
// segment.
func Plant(root string, plan Plan) error {
	for _, dir := range []string{".tierfs", ".tierfs/partitions"} {
		if err := os.Mkdir(filepath.Join(root, dir), 0o700); err != nil {
			return err
		}
	}
	if err := os.WriteFile(filepath.Join(root, "meta.properties"), []byte("version=1\nnode.id=1\n"), 0o644); err != nil {
		return err
	}
	if err := writeJSON(filepath.Join(root, ".tierfs/volume"), source.Identity{ID: id, Name: id}); err != nil {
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
	registration := source.Registration{Prefix: source.PartitionKey(plan.Prefix, id, name, inc), Path: name, Layout: layout.Kafka}
	if err := writeJSON(filepath.Join(root, ".tierfs/partitions", inc.String()), registration); err != nil {
		return err
	}
	if err := writeJSON(filepath.Join(dir, source.PartitionFile), source.PartitionState{Incarnation: inc.String()}); err != nil {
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
	active := filepath.Join(dir, segment.Stem(uint64(plan.Segments)*perSegment))
	for _, suffix := range []string{".log", ".index", ".timeindex"} {
		if err := os.WriteFile(active+suffix, nil, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// writeEvicted writes an evicted segment and what Kafka keeps beside it into an open directory.
func writeEvicted(dir int, inc marker.Incarnation, start uint64) (marker.Record, error) {
	index := []byte("\x00\x00\x00\x00\x00\x00\x00\x00")
	rec := marker.Record{
		Start: start, End: start + perSegment - 1, Size: SegmentSize, IndexSize: int64(len(index)),
		FirstTimestamp: int64(start), MaxTimestamp: int64(start) + perSegment, Incarnation: inc, UploadID: marker.NewUploadID(),
	}
	bytes := rec.Marshal()
	stem := segment.Stem(start)
	if err := writeFile(dir, stem+source.RemoteSuffix, bytes[:]); err != nil {
		return rec, err
	}
	if err := writeFile(dir, stem+".index", index); err != nil {
		return rec, err
	}
	return rec, writeFile(dir, stem+".timeindex", index)
}

// writeFile is os.WriteFile for a new file in an open directory, in three system calls: there may be millions.
func writeFile(dir int, name string, content []byte) error {
	fd, err := unix.Openat(dir, name, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY|unix.O_CLOEXEC, 0o644)
	if err != nil {
		return &os.PathError{Op: "create", Path: name, Err: err}
	}
	_, err = unix.Write(fd, content)
	return errors.Join(err, unix.Close(fd))
}

// objects puts those of a partition into a store that is a directory. They are names of a few files that are holes.
type objects struct {
	bucket       string
	registration source.Registration
	first        map[string]string // the first object's path by the suffix
}

func (o *objects) add(rec marker.Record) error {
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
