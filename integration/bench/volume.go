package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// These are the write modes, as values of mount.writes.
const (
	writeback = "writeback"
	through   = "through"
)

// writesSetting returns the lines of [mount] for the Kafka layout with a write mode.
func writesSetting(writes string) string {
	return fmt.Sprintf("layout = \"kafka\"\nwrites = %q", writes)
}

// writesAs fails if a mount uses another write mode than expected, which would mislabel the
// measurement.
func writesAs(ctx context.Context, d *daemon.Daemon, writes string) error {
	s, err := d.Status(ctx)
	if err == nil && s.Writes != writes {
		err = fmt.Errorf("status says that the mount's writes are %q, not %q; tierfs' last lines:\n%s", s.Writes, writes, d.Log().Tail(5))
	}
	return err
}

// piece is how many batches of 16 KiB a generated segment grows by: 64 MiB.
const piece = 4096

// volume is a Kafka log directory without a broker, tiered by a daemon to an S3 server.
type volume struct {
	backingDir string
	d          *daemon.Daemon
}

// newVolume creates an empty log directory whose checkpoints permit every eviction.
func newVolume(root string) (*volume, error) {
	v := &volume{backingDir: filepath.Join(root, "data")}
	if err := os.MkdirAll(v.backingDir, 0o755); err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(v.backingDir, "meta.properties"), []byte("version=1\nnode.id=1\n"), 0o644); err != nil {
		return nil, err
	}
	return v, v.checkpoint(4, "cold", "big")
}

// checkpoint replaces the checkpoints by ones that cover all records of so many partitions of each topic.
func (v *volume) checkpoint(partitions int, topics ...string) error {
	content := fmt.Appendf(nil, "0\n%d\n", partitions*len(topics))
	for _, topic := range topics {
		for n := range partitions {
			content = fmt.Appendf(content, "%s %d %d\n", topic, n, 1<<50)
		}
	}
	return writeFiles(v.backingDir, map[string][]byte{"recovery-point-offset-checkpoint": content, "replication-offset-checkpoint": content})
}

// setClusterID gives the volume the cluster id "c", which the backup needs.
func (v *volume) setClusterID() error {
	return os.WriteFile(filepath.Join(v.backingDir, "meta.properties"), []byte("version=1\nnode.id=1\ncluster.id=c\n"), 0o644)
}

// coldVolume is a volume with a partition of segments of one piece each, for reading cold. It
// returns their paths, too.
func (b bench) coldVolume(name string) (v *volume, cold []string, err error) {
	if v, err = newVolume(filepath.Join(b.root, name)); err != nil {
		return nil, nil, err
	}
	const segments = 24
	names, err := v.fill("cold-0", b.scaled(segments), 1, piece)
	for _, name := range names {
		cold = append(cold, filepath.Join(v.backingDir, name))
	}
	return v, cold, err
}

// fill gives a partition sealed segments of the given size, in pieces and batches per piece, and an
// empty active segment. It returns the names of the sealed segments.
func (v *volume) fill(partition string, segments, pieces, batches int) (names []string, err error) {
	if err := os.MkdirAll(filepath.Join(v.backingDir, partition), 0o755); err != nil {
		return nil, err
	}
	next := uint64(0)
	for range segments {
		name := filepath.Join(partition, segment.FormatBaseOffset(next))
		if next, err = writeSegment(filepath.Join(v.backingDir, name), next, pieces, batches); err != nil {
			return nil, err
		}
		names = append(names, name+".log")
	}
	active := filepath.Join(v.backingDir, partition, segment.FormatBaseOffset(next)+".log")
	return names, os.WriteFile(active, nil, 0o644)
}

// writeSegment writes a segment and its index, and returns what offset comes next.
func writeSegment(stem string, start uint64, pieces, batches int) (next uint64, err error) {
	f, err := os.Create(stem + ".log")
	if err != nil {
		return 0, err
	}
	defer func() { err = joined(err, f.Close()) }()
	next = start
	size := uint32(0)
	var index []byte
	for range pieces {
		log, of, after := segmenttest.Kafka(next, batches, 2, 8<<10)
		if _, err := f.Write(log); err != nil {
			return 0, err
		}
		for ; len(of) > 0; of = of[8:] {
			index = binary.BigEndian.AppendUint32(index, binary.BigEndian.Uint32(of)+uint32(next-start))
			index = binary.BigEndian.AppendUint32(index, binary.BigEndian.Uint32(of[4:])+size)
		}
		size += uint32(len(log))
		next = after
	}
	return next, os.WriteFile(stem+".index", index, 0o644)
}

// mount starts a daemon over the volume. Settings are tables besides [store].
func (v *volume) mount(ctx context.Context, b bench, store rig.Store, mount, settings string) (err error) {
	dir, err := os.MkdirTemp(b.root, "daemon-")
	if err != nil {
		return err
	}
	v.d, err = daemon.New(daemon.Options{
		Binary: b.binary, Dir: dir, BackingDir: v.backingDir, Mount: withWriteback(mount), Settings: store.Settings + settings, Env: store.Env,
	})
	if err == nil {
		err = v.d.Start(ctx)
	}
	return err
}

// until waits until a metric of the daemon is what it should be.
func (v *volume) until(ctx context.Context, metric string, is func(float64) bool) error {
	return until(ctx, 250*time.Millisecond, func() (bool, error) {
		now, err := v.d.Metric(ctx, metric)
		return is(now), err
	})
}

// unmount ends the daemon, if there is one.
func (v *volume) unmount() error {
	if v.d == nil {
		return nil
	}
	err := v.d.Close()
	v.d = nil
	return err
}

// s3Server is an S3 server with a bucket.
type s3Server struct {
	*s3test.Server
	bucket string
}

func (b bench) s3Server(ctx context.Context) (*s3Server, error) {
	root, err := os.MkdirTemp(b.root, "served-")
	if err != nil {
		return nil, err
	}
	s := &s3Server{}
	s.Server, err = s3test.Run(root)
	if err != nil {
		return nil, err
	}
	s.bucket, err = s.MakeBucket(ctx)
	if err != nil {
		return nil, joined(err, s.Stop())
	}
	return s, nil
}

// behindProxy starts an s3Server behind a proxy without a bandwidth limit. stop shuts both down.
func (b bench) behindProxy(ctx context.Context) (server *s3Server, slow *proxy.Proxy, stop func() error, err error) {
	if server, err = b.s3Server(ctx); err != nil {
		return nil, nil, nil, err
	}
	if slow, err = proxy.Start(server.Endpoint); err != nil {
		return nil, nil, nil, joined(err, server.Stop())
	}
	slow.Bandwidth(0)
	return server, slow, func() error { return joined(slow.Close(), server.Stop()) }, nil
}

// behindLink starts an s3Server behind a link, initially without latency. stop shuts both down.
func (b bench) behindLink(ctx context.Context) (server *s3Server, link *proxy.Link, stop func() error, err error) {
	if server, err = b.s3Server(ctx); err != nil {
		return nil, nil, nil, err
	}
	if link, err = proxy.StartLink(server.Endpoint); err != nil {
		return nil, nil, nil, joined(err, server.Stop())
	}
	return server, link, func() error { return joined(link.Close(), server.Stop()) }, nil
}

// at is the bucket as a store, by way of an endpoint.
func (s *s3Server) at(endpoint string) rig.Store {
	return rig.S3(endpoint, s3test.Region, s.bucket, s3test.AccessKey, s3test.SecretKey, s.Dir)
}
