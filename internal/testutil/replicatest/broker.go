// Package replicatest creates the log directories of brokers that replicate one partition and whose
// volumes share objects. Other packages use it to test how they handle such volumes.
package replicatest

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/bugtest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/membership"
)

const (
	// Prefix is the prefix of all keys, and Group is the name of the sharing group.
	Prefix = "p"
	Group  = "c"
	// Partition is the directory name of the only partition, and TopicID is the id of its topic.
	Partition = "t-0"
	TopicID   = "AAAAAAAAAAAAAAAAAAAAAQ"
	// PerSegment is the number of records in a segment.
	PerSegment = 40
)

// Broker is a broker's log directory and its volume.
type Broker struct {
	*LogDir
	*volume.Volume
	Released *volume.Volume // the same volume, for upload.Options

	store *sim.Store
}

// New creates a log directory with one partition, which has the given number of sealed segments and
// an active segment. In the store, the volume has the name of the directory.
func New(t testing.TB, store *sim.Store, name string, segments int) *Broker {
	t.Helper()
	b := Empty(t, store, name)
	b.Topic(TopicID)
	b.WriteFile(Partition+"/leader-epoch-checkpoint", []byte("0\n1\n0 0\n"))
	for i := range segments + 1 {
		b.Segment(uint64(i * PerSegment))
	}
	b.Open()
	return b
}

// Empty makes the directory of a broker that has no partition yet. Its volume is not open.
func Empty(t testing.TB, store *sim.Store, name string) *Broker {
	t.Helper()
	b := &Broker{LogDir: NewLogDir(t, name), store: store}
	t.Cleanup(b.Close)
	return b
}

// Topic sets the id of the partition's topic.
func (b *Broker) Topic(id string) {
	b.t.Helper()
	b.WriteFile(Partition+"/partition.metadata", []byte("version: 0\ntopic_id: "+id))
}

// Segment writes the segment with the given base offset.
func (b *Broker) Segment(start uint64) {
	b.t.Helper()
	log, index, _ := segmenttest.Kafka(start, 10, PerSegment/10, 200)
	b.WriteFile(fmt.Sprintf("%s/%s", Partition, backing.SegmentName(start)), log)
	b.WriteFile(fmt.Sprintf("%s/%020d.index", Partition, start), index)
}

// Open opens the volume, as a mount does.
func (b *Broker) Open() {
	b.t.Helper()
	b.OpenWith(volume.Options{
		Root: b.Root, Store: bucket.Plain(b.store), Prefix: Prefix, Name: filepath.Base(b.Dir), Share: membership.Sharing{Group: Group, Prefix: Prefix, Wait: 1},
	})
	b.do(b.Owner.Check(b.t.Context()))
	b.do(b.Owner.Heartbeat(b.t.Context()))
}

// OpenWith opens the volume with the caller's options, and does not claim it in the store.
func (b *Broker) OpenWith(o volume.Options) {
	b.t.Helper()
	o.Log = bugtest.Fatal(o.Log)
	v, err := volume.Open(b.t.Context(), o)
	b.do(err)
	b.Volume, b.Released = v, v
}

// Start formats the directory, opens the lock file as a broker does at startup, and keeps it open.
func (b *Broker) Start() {
	b.t.Helper()
	b.WriteFile("meta.properties", []byte("version=1\ncluster.id="+Group+"\nnode.id=1\n"))
	b.OpenLockFile()
}

// OpenLockFile is like Start for a directory that is already formatted.
func (b *Broker) OpenLockFile() {
	b.t.Helper()
	b.WriteFile(".lock", nil)
	b.In(".", func(root volume.Dir) {
		e, err := b.Namespace.Lookup(root, ".lock")
		b.do(err)
		b.do(e.File.AdmitStartup(1))
		e.File.Opened(true)
	})
}

// Close closes the volume, if it is open.
func (b *Broker) Close() {
	if b.Volume != nil {
		_ = b.Volume.Close()
		b.Volume, b.Released = nil, nil
	}
}

// Upload uploads all sealed segments, or adopts them.
func (b *Broker) Upload() { b.UploadFrom(0) }

// UploadFrom is like Upload, but skips the segments whose base offset is below start.
func (b *Broker) UploadFrom(start uint64) {
	b.t.Helper()
	p, _ := b.Table.PartitionOf(Partition)
	b.UploadPartition(p, start)
}

// UploadPartition is like UploadFrom for any partition of the volume.
func (b *Broker) UploadPartition(p *volume.Partition, start uint64) {
	b.t.Helper()
	for _, s := range p.Segments() {
		if !s.Active && !s.CountsAsUploaded() && s.Start >= start {
			b.do(b.upload(p, s))
		}
	}
}

// Delete removes the segment with the given base offset, as retention does.
func (b *Broker) Delete(start uint64) {
	b.t.Helper()
	b.In(Partition, func(d volume.Dir) {
		for _, name := range []string{backing.SegmentName(start), fmt.Sprintf("%020d.index", start)} {
			b.do(b.Namespace.Rename(d, name, d, name+".deleted", 0))
			b.do(b.Namespace.Unlink(d, name+".deleted"))
		}
	})
}

func (b *Broker) upload(p *volume.Partition, s volume.Segment) error {
	ctx := b.t.Context()
	verification, err := b.Transfers.Verify(ctx, p, s)
	if err != nil {
		return err
	}
	defer verification.Close()
	if err := verification.FindOrClaim(ctx); err != nil {
		return err
	}
	u, err := verification.Begin()
	if err != nil {
		return err
	}
	defer u.Close()
	if err := u.Reference(ctx, nil); err != nil {
		return errors.Join(err, u.Abort())
	}
	for _, o := range u.Objects {
		if _, err := b.store.Put(ctx, o.Key, o.Body, objstore.PutOptions{Metadata: o.Metadata}); err != nil {
			return errors.Join(err, u.Abort())
		}
	}
	return u.Commit()
}

// WriteManifests writes the manifests, as the daemon does periodically.
func (b *Broker) WriteManifests() {
	b.t.Helper()
	for _, p := range b.Table.Partitions() {
		m, err := p.Manifest()
		b.do(err)
		if m == nil { // the partition has no uploads
			continue
		}
		key, _ := p.ManifestKey()
		content, err := bucket.EncodeManifest(*m)
		b.do(err)
		b.put(key, content)
	}

	volume, key, err := b.Manifest()
	b.do(err)
	content, err := bucket.EncodeManifest(*volume)
	b.do(err)
	b.put(key, content)
}

// Compact stores the manifests of a compacted log. The partition's has the given age, and the volume's
// shows that the log cleaner has reached an offset.
func (b *Broker) Compact(age time.Duration, cleaned uint64) {
	b.t.Helper()
	b.WriteFile("cleaner-offset-checkpoint", fmt.Appendf(nil, "0\n1\nt 0 %d\n", cleaned))
	volume, key, err := b.Manifest()
	b.do(err)
	volume.Written = time.Now()
	content, err := bucket.EncodeManifest(*volume)
	b.do(err)
	b.put(key, content)

	p, _ := b.Table.PartitionOf(Partition)
	m, err := p.Manifest()
	b.do(err)
	m.Compacted = true
	m.Written = time.Now().Add(-age)
	content, err = bucket.EncodeManifest(*m)
	b.do(err)
	key, _ = p.ManifestKey()
	b.put(key, content)
}

func (b *Broker) put(key string, content []byte) {
	b.t.Helper()
	_, err := b.store.Put(b.t.Context(), key, objstore.BytesBody(content), objstore.PutOptions{})
	b.do(err)
}
