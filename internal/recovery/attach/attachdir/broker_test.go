package attachdir

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/bucket/tail/tailtest"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
	"github.com/tierfs/tierfs/internal/testutil/bugtest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/metrics/status"
)

const (
	oldTopicID  = "AAAAAAAAAAAAAAAAAAAAAQ"
	newTopicID  = "BBBBBBBBBBBBBBBBBBBBBQ"
	sourceEpoch = 7 // the leader epoch of all batches in the source
	perFile     = 6 // batches in a source's segment
)

// broker is a log directory with a real volume, which the test uses as Kafka would.
type broker struct {
	rotates bool // it changes its key before each upload

	t             *testing.T
	store         *sim.Store
	name, cluster string
	prefix        string // "p" if empty
	node          int32
	private       bool       // it does not share its objects
	from          *sim.Store // the source of its attaches; nil for its own store
	step          func(string)
	// ring and fromRing are the keys of its store and of the source. They may be nil.
	ring, fromRing *ring
	compress       bool

	dir   string
	root  int
	v     *volume.Volume
	mount *Mount
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// format creates the log directory.
func (b *broker) format(t *testing.T) *broker {
	t.Helper()
	b.t, b.dir, b.prefix = t, t.TempDir(), cmp.Or(b.prefix, "p")
	var err error
	b.root, err = unix.Open(b.dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	must(t, err)
	t.Cleanup(func() {
		b.unmount()
		_ = unix.Close(b.root)
	})
	b.write("meta.properties", fmt.Appendf(nil, "version=1\ncluster.id=%s\nnode.id=%d\ndirectory.id=%s\n", b.cluster, b.node, b.name))
	b.write("recovery-point-offset-checkpoint", nil)
	b.write(".lock", nil)
	return b
}

func (b *broker) write(name string, content []byte) {
	b.t.Helper()
	must(b.t, os.WriteFile(filepath.Join(b.dir, name), content, 0o644))
}

func (b *broker) read(name string) []byte {
	content, _ := os.ReadFile(filepath.Join(b.dir, name))
	return content
}

// start mounts the directory, and starts the broker.
func (b *broker) start() *broker {
	t := b.t
	t.Helper()
	b.unmount()
	dir, err := os.Open(t.TempDir())
	must(t, err)
	cache, err := chunkcache.New(chunkcache.Options{Dir: int(dir.Fd()), Store: b.keyed(), ChunkSize: 1 << 20, Memory: 1 << 20})
	must(t, err)
	t.Cleanup(func() {
		b.unmount()
		must(t, errors.Join(cache.Close(), dir.Close()))
	})
	o := volume.Options{Root: b.root, Layout: layout.Kafka, Store: b.keyed(), Cache: cache, Prefix: b.prefix, Name: b.name, FetchTimeout: -1, Step: b.step}
	if !b.private {
		o.Share = membership.Sharing{Group: b.cluster, Prefix: b.prefix, Wait: 1}
	}
	o.Log = bugtest.Fatal(o.Log)
	b.v, err = volume.Open(t.Context(), o)
	must(t, err)
	must(t, b.v.Owner.Check(t.Context()))
	must(t, b.v.Owner.Heartbeat(t.Context()))
	b.mount = New(Options{
		Volume: b.v, Store: b.keyed(), Prefix: b.prefix, SharePrefix: b.prefix, LogDir: b.dir, Log: slog.New(slog.DiscardHandler),
		Put: func(ctx context.Context, key string, body objstore.Body, metadata map[string]string) error {
			return objstore.PutVerified(ctx, b.store, key, body, objstore.PutOptions{Metadata: metadata}, objstore.Features{}, false)
		},
		OpenSource: func(context.Context, string) (Source, error) {
			return Source{Store: cmp.Or(b.fromRing, b.ring).attachTo(bucket.Plain(cmp.Or(b.from, b.store))), Own: b.from == nil}, nil
		},
	})
	b.restart()
	return b
}

func (b *broker) unmount() {
	if b.v != nil {
		_ = b.v.Close()
		b.v = nil
	}
}

// restart opens the lock file, as a starting broker does.
func (b *broker) restart() { b.openFile(".", ".lock").Opened(true) }

func (b *broker) openDir(name string) volume.Dir {
	b.t.Helper()
	fd, err := unix.Openat(b.root, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	must(b.t, err)
	b.t.Cleanup(func() { _ = unix.Close(fd) })
	h, err := linux.HandleAt(fd, "")
	must(b.t, err)
	return volume.Dir{FD: fd, Handle: h}
}

func (b *broker) openFile(dir, name string) *volume.File {
	b.t.Helper()
	e, err := b.v.Namespace.Lookup(b.openDir(dir), name)
	must(b.t, err)
	must(b.t, e.File.AdmitStartup(1))
	return e.File
}

func (b *broker) partition(name string) *volume.Partition {
	b.t.Helper()
	p, ok := b.v.Table.PartitionOf(name)
	if !ok {
		b.t.Fatalf("volume %s has no partition %s", b.name, name)
	}
	return p
}

func (b *broker) has(name string) bool { return b.v.Seeder.Attached().Exists(name) }

// createTopic opens an attached directory and writes its topic id.
func (b *broker) createTopic(name string) {
	b.t.Helper()
	b.openFile(name, b.partition(name).Segments()[0].Name()).Release()
	b.write(name+"/partition.metadata.tmp", []byte("version: 0\ntopic_id: "+newTopicID))
	d := b.openDir(name)
	must(b.t, b.v.Namespace.Rename(d, "partition.metadata.tmp", d, "partition.metadata", 0))
}

// deleteReplica removes a directory, and collects what it has left.
func (b *broker) deleteReplica(name string) {
	b.t.Helper()
	d := b.openDir(name)
	entries, err := b.v.Namespace.List(d)
	must(b.t, err)
	for _, e := range entries {
		must(b.t, b.v.Namespace.Unlink(d, e.Name))
	}
	must(b.t, b.v.Namespace.Rmdir(b.openDir("."), name))
}

// collect deletes everything that has a tombstone.
func (b *broker) collect() {
	b.t.Helper()
	for range 6 {
		due, _ := b.v.Deletions.Due(time.Now().Add(24*time.Hour), 1000)
		_, err := b.v.Collector.Collect(b.t.Context(), due)
		must(b.t, err)
	}
}

// writeLog writes a partition whose first sealed batches are in sealed segments, and whose log
// starts at start. The volume must not be mounted.
func (b *broker) writeLog(name string, h modelLog, sealed int, start uint64) {
	b.t.Helper()
	must(b.t, os.MkdirAll(filepath.Join(b.dir, name), 0o755))
	b.write(name+"/partition.metadata", []byte("version: 0\ntopic_id: "+oldTopicID))
	b.write(name+"/leader-epoch-checkpoint", fmt.Appendf(nil, "0\n1\n%d %d\n", sourceEpoch, start))
	b.write("log-start-offset-checkpoint", fmt.Appendf(nil, "0\n1\n%s %d\n", strings.Replace(name, "-", " ", 1), start))
	for from := 0; from <= sealed; from += perFile {
		to, base := from+perFile, uint64(0)
		if from == sealed {
			to = len(h)
		} else if h[to-1].last < start {
			continue
		}
		if from > 0 {
			base = h[:from].next()
		}
		stem, log := name+"/"+segment.FormatBaseOffset(base), h[from:to].encode(sourceEpoch)
		indexes, err := kafka.Replay(bytes.NewReader(log), base, nil)
		must(b.t, err)
		for suffix, content := range map[string][]byte{
			".log": log, ".index": indexes.Offset, ".timeindex": indexes.Time, ".txnindex": h[:to].txnIndex(from), ".snapshot": h[:from].snapshot(),
		} {
			b.write(stem+suffix, content)
		}
	}
}

// writeTail stores batches as the volume's tail of a partition.
func (b *broker) writeTail(name string, h modelLog, from int, start uint64) {
	b.t.Helper()
	p := tailtest.Partition{Partition: tail.Partition{Name: name, TopicID: oldTopicID, Epochs: kafka.Epochs{{Epoch: sourceEpoch, Start: start}}, Start: start}}
	if from < len(h) {
		p.Data = [][]byte{h[from:].encode(sourceEpoch)}
	}
	tailtest.Write(b.t, b.keyed(), b.prefix+"/"+b.name, tail.Index{Volume: b.v.Owner.Identity().ID, Cluster: b.cluster, Node: fmt.Sprint(b.node), Written: time.Now()}, p)
}

// publish uploads all sealed segments, and writes the manifests.
func (b *broker) publish() {
	b.t.Helper()
	put := func(key string, content []byte, err error) {
		must(b.t, errors.Join(err, storetest.ErrOf(b.store.Put(b.t.Context(), key, objstore.BytesBody(content), objstore.PutOptions{}))))
	}
	for _, p := range b.v.Table.Partitions() {
		for _, s := range p.Segments() {
			if !s.Active && !s.CountsAsUploaded() && p.Reason() == "" {
				must(b.t, b.upload(p, s))
			}
		}
		m, err := p.Manifest()
		must(b.t, err)
		if key, _ := p.ManifestKey(); m != nil {
			m.Written = time.Now()
			content, err := bucket.EncodeManifest(*m)
			put(key, content, err)
		}
	}
	m, key, err := b.v.Manifest()
	must(b.t, err)
	m.Written = time.Now()
	content, err := bucket.EncodeManifest(*m)
	put(key, content, err)
}

func (b *broker) upload(p *volume.Partition, s volume.Segment) error {
	if b.rotates {
		b.ring.rotate()
	}
	ctx := b.t.Context()
	verification, err := b.v.Transfers.Verify(ctx, p, s)
	if refused, ok := errors.AsType[*volume.Refused](err); ok && refused.Reason == status.ReasonEmpty {
		return nil
	} else if err != nil {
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
	err = u.Reference(ctx, nil)
	for _, o := range u.Objects {
		err = errors.Join(err, storetest.ErrOf(b.store.Put(ctx, o.Key, o.Body, objstore.PutOptions{Metadata: o.Metadata})))
	}
	return errors.Join(err, u.Commit())
}

// served returns the bytes of all segments of a partition, as the broker reads them.
func (b *broker) served(name string) (all []byte) {
	b.t.Helper()
	for _, s := range b.partition(name).Segments() {
		from := s.File.ReadLocation()
		content := b.read(name + "/" + s.Name())
		if !from.Local() {
			content = make([]byte, from.Size())
			_, err := from.ReadAt(b.t.Context(), content, 0)
			must(b.t, err)
		}
		from.Release()
		all = append(all, content...)
	}
	return all
}

// plan resolves a partition of the broker's cluster, and returns a plan that attaches it as the
// topic "new" to node 1 and 2 of a cluster.
func (b *broker) plan(topic, topicID, target string, until time.Time) (*attachplan.Plan, Range) {
	t := b.t
	t.Helper()
	c, err := catalog.Open(t.Context(), catalog.Options{Store: b.keyed(), Prefix: b.prefix, SharePrefix: b.prefix})
	must(t, err)
	l, err := c.OpenLog(t.Context(), catalog.ReadQuery{Partition: catalog.Partition{Name: topic + "-0", TopicID: topicID, Cluster: b.cluster}})
	must(t, err)
	if losses := catalog.Losses(l.Findings()); len(losses) > 0 {
		t.Fatalf("the source has losses: %v", losses)
	}
	r, err := Resolve(t.Context(), l, until)
	must(t, err)
	p := attachplan.Partition{Replicas: []int32{1, 2}, Start: int64(r.Start), End: int64(r.End), Compaction: r.Compaction, Aborts: r.Aborts, Commits: r.Commits}
	plan := &attachplan.Plan{
		Version: attachplan.Version, ID: attachplan.NewID(), Created: time.UnixMilli(firstTimestamp + 1e6), Shift: 0x1234,
		Source: attachplan.Source{Store: "sim:", Prefix: b.prefix, SharePrefix: b.prefix, Cluster: b.cluster}, Target: attachplan.Target{Cluster: target},
		Topics: []attachplan.Topic{{Name: "new", SourceName: topic, SourceID: topicID, Partitions: []attachplan.Partition{p}}},
	}
	must(t, plan.Validate())
	return plan, r
}

func (b *broker) tryPrepare(plan *attachplan.Plan, names ...string) (Result, error) {
	return b.mount.Prepare(b.t.Context(), plan, names, func(int64, int64) {})
}

func (b *broker) prepare(plan *attachplan.Plan, names ...string) Result {
	b.t.Helper()
	result, err := b.tryPrepare(plan, names...)
	if err != nil || !result.Confirmed {
		b.t.Fatalf("%+v, %v", result, err)
	}
	return result
}

// refusal returns why the only partition of a plan is not prepared.
func (b *broker) refusal(plan *attachplan.Plan, names ...string) string {
	b.t.Helper()
	result, err := b.tryPrepare(plan, names...)
	if err != nil || result.Confirmed || len(result.Partitions) != 1 || result.Partitions[0].Err == nil {
		b.t.Fatalf("%+v, %v", result, err)
	}
	return result.Partitions[0].Err.Error()
}

// confirmed returns the directories in the volume's confirmation. ok is false if there is none.
func (b *broker) confirmed(plan *attachplan.Plan) (names []string, ok bool) {
	b.t.Helper()
	c, err := attachplan.Read(b.t.Context(), b.keyed(), b.prefix, b.name, plan.ID)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil, false
	}
	must(b.t, err)
	for _, p := range c.Partitions {
		names = append(names, p.Name)
	}
	return names, true
}

// keys returns the store's keys that contain all the parts.
func keys(s *sim.Store, parts ...string) []string {
	return slices.DeleteFunc(s.Keys(), func(key string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(key, part) })
	})
}
