//go:build system

package attached

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/recovery/restore"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
	"github.com/tierfs/tierfs/internal/testutil/shifttest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/marker"
)

const (
	prefix       = "p"
	oldID, newID = "AAAAAAAAAAAAAAAAAAAAAQ", "BBBBBBBBBBBBBBBBBBBBBQ"
	numSegments  = 3
	perSegment   = 30
	shift        = kafka.Shift(0x4321)
	aborted      = 1000 // the producer in each segment's transaction index
)

// world is a store in which the volume "old" of cluster "c" has uploaded the partition t-0.
type world struct {
	*testing.T
	store         *sim.Store
	logs, indexes [numSegments][]byte
	old           *broker
}

func newWorld(t *testing.T) *world {
	w := &world{T: t, store: sim.New(sim.Options{})}
	r := rand.New(rand.NewPCG(1, 1))
	for i := range numSegments {
		w.logs[i], w.indexes[i] = shifttest.Segment(r, uint64(i*perSegment), false, shifttest.Sizes(r, perSegment, 8000)...)
	}
	w.old = w.broker("old", "c")
	w.old.replicate("t-0", oldID, 0)
	return w
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) served(i int, s kafka.Shift) []byte {
	if s == 0 {
		return w.logs[i]
	}
	return shifttest.Served(w.logs[i], uint16(s))
}

func (w *world) catalog() *catalog.Catalog {
	c, err := catalog.Open(w.Context(), catalog.Options{Store: bucket.Plain(w.store), Prefix: prefix, SharePrefix: prefix})
	w.must(err)
	return c
}

// log returns a log that has all segments with the shift, and no finding that loses records.
func (w *world) log(q catalog.Query, s kafka.Shift) *catalog.Reader {
	w.Helper()
	l, err := w.catalog().OpenLog(w.Context(), q)
	w.must(err)
	if len(l.Segments) != numSegments || len(catalog.Losses(l.Findings())) > 0 {
		w.Fatalf("%d segments, %v", len(l.Segments), l.Findings())
	}
	for i, one := range l.Segments {
		var got []byte
		w.must(l.Read(w.Context(), one, func(r io.Reader) (err error) {
			got, err = io.ReadAll(r)
			return err
		}))
		if !bytes.Equal(got, w.served(i, s)) {
			w.Fatalf("the catalog has the wrong bytes for segment %d", i)
		}
	}
	return l
}

// broker is a log directory and its volume.
type broker struct {
	*replicatest.Broker
	w             *world
	name, cluster string
	cache         *chunkcache.Cache
}

// disk returns an empty directory without a volume.
func (w *world) disk(name, cluster string) *broker {
	b := &broker{Broker: replicatest.Empty(w.T, w.store, name), w: w, name: name, cluster: cluster}
	cacheDir, err := os.Open(w.TempDir())
	w.must(err)
	b.cache, err = chunkcache.New(chunkcache.Options{Dir: int(cacheDir.Fd()), Store: w.store})
	w.must(err)
	w.Cleanup(func() {
		b.Close()
		_, _ = b.cache.Close(), cacheDir.Close()
	})
	return b
}

func (w *world) broker(name, cluster string) *broker {
	b := w.disk(name, cluster)
	b.Format(cluster, int(name[0]))
	b.checkpoint()
	b.open()
	return b
}

// checkpoint writes Kafka's checkpoints. They have only the partitions that exist by then.
func (b *broker) checkpoint() {
	var entries []string
	for _, topic := range []string{"t", "u"} {
		if _, err := os.Stat(filepath.Join(b.Dir, topic+"-0")); err == nil {
			entries = append(entries, topic+" 0 90\n")
		}
	}
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		b.WriteFile(name, fmt.Appendf(nil, "0\n%d\n%s", len(entries), strings.Join(entries, "")))
	}
}

// open mounts the volume, or mounts it again.
func (b *broker) open() {
	b.w.Helper()
	b.Close()
	b.OpenWith(volume.Options{
		Root: b.Root, Store: bucket.Plain(b.w.store), Cache: b.cache, Prefix: prefix, Name: b.name, Layout: layout.Kafka,
		Share: membership.Sharing{Group: b.cluster, Prefix: prefix, Wait: 1},
	})
	b.w.must(b.Scanner.Wait(b.w.Context()))
	b.w.must(b.Owner.Check(b.w.Context()))
	b.w.must(b.Owner.Heartbeat(b.w.Context()))
}

func topicFiles(id string, epoch int) map[string][]byte {
	return map[string][]byte{bucket.TopicFile: []byte("version: 0\ntopic_id: " + id), bucket.LeaderEpochFile: fmt.Appendf(nil, "0\n1\n%d 0\n", epoch)}
}

// replicate writes the served bytes as local segments, as Kafka does, and uploads them.
func (b *broker) replicate(name, id string, s kafka.Shift) {
	b.Close()
	epoch, producer := shifttest.Epoch, int64(aborted)
	if s != 0 {
		epoch, producer = 0, shifttest.ProducerID(aborted, uint16(s))
	}
	for file, content := range topicFiles(id, epoch) {
		b.WriteFile(name+"/"+file, content)
	}
	for i := range numSegments {
		stem := fmt.Sprintf("%s/%020d", name, i*perSegment)
		b.WriteFile(stem+".log", b.w.served(i, s))
		b.WriteFile(stem+".index", b.w.indexes[i])
		b.WriteFile(stem+".txnindex", shifttest.Aborted(producer))
		b.WriteFile(stem+".snapshot", []byte("producers"))
	}
	b.WriteFile(name+"/"+backing.SegmentName(numSegments*perSegment), nil)
	b.checkpoint()
	b.open()
	b.upload(name)
	b.WriteManifests()
}

// attach gives the volume the source's t-0 under a name, without writing manifests.
func (b *broker) attach(name string) {
	ctx := b.w.Context()
	l := b.w.log(catalog.Partition{Name: "t-0", TopicID: oldID}, 0)
	own, attached := marker.NewIncarnation(), marker.NewIncarnation()
	reg := bucket.Registration{Prefix: bucket.PartitionKey(prefix, b.name, name, own), Path: name, Layout: layout.Kafka}
	b.w.must(b.Seeder.Register(own, reg))
	reg.Prefix, reg.Shared, reg.Shift = bucket.PartitionKey(prefix, b.name, name, attached), l.Segments[0].Copies[0].Registration.Shared, shift
	b.w.must(b.Seeder.Register(attached, reg))
	m := &bucket.Manifest{Path: name, Layout: layout.Kafka, Incarnation: own.String(), Next: l.Next, Files: topicFiles(newID, 0)}
	for i, s := range l.Segments {
		m.Records = append(m.Records, s.Copies[0].Marker)
		m.Records[i].Incarnation = attached
	}
	referenced, err := b.Seeder.Reference(ctx, m.Records)
	b.w.must(err)
	m.Records = referenced.Records
	b.w.must(os.RemoveAll(filepath.Join(b.Dir, name)))
	b.w.must(seed.Partition(ctx, m, seed.Options{Parent: b.Root, UID: os.Getuid(), GID: os.Getgid(), Sidecars: b.w.servedSidecars}))
	b.w.must(referenced.Commit())
	b.checkpoint()
	b.open()
}

func (b *broker) segments(name string) (*volume.Partition, []volume.Segment) {
	b.w.Helper()
	p, ok := b.Table.PartitionOf(name)
	if !ok || len(p.Segments()) != numSegments+1 {
		b.w.Fatalf("%s lacks %s, or some of its segments", b.name, name)
	}
	return p, p.Segments()[:numSegments]
}

func (b *broker) upload(name string) {
	p, _ := b.segments(name)
	b.UploadPartition(p, 0)
}

// serves requires that the broker sees the partition with the shift, wherever its segments are.
func (b *broker) serves(name string, s kafka.Shift) {
	b.w.Helper()
	_, all := b.segments(name)
	for i, one := range all {
		stem := filepath.Join(b.Dir, name, fmt.Sprintf("%020d", one.Start))
		got, err := os.ReadFile(stem + ".log")
		if src := one.File.ReadLocation(); src.Local() {
			src.Release()
		} else {
			got = make([]byte, src.Size())
			_, err = src.ReadAt(b.w.Context(), got, 0)
		}
		if err != nil || !bytes.Equal(got, b.w.served(i, s)) {
			b.w.Fatalf("%s has the wrong bytes for segment %d of %s: %v", b.name, i, name, err)
		}
		if s == 0 {
			continue
		}
		index, err := os.ReadFile(stem + ".txnindex")
		if !bytes.Equal(index, shifttest.Aborted(shifttest.ProducerID(aborted, uint16(s)))) {
			b.w.Fatalf("the transaction index of segment %d is %x, %v", i, index, err)
		}
		if _, err := os.Stat(stem + ".snapshot"); err == nil {
			b.w.Fatalf("segment %d has the source's producer snapshot", i)
		}
	}
}

// check runs a deep check, with or without repairs, and returns the remaining findings.
func (b *broker) check(repair bool) (found []check.Finding) {
	b.w.Helper()
	rules, err := layout.Find(layout.Kafka, 0)
	b.w.must(err)
	o := check.Options{
		Root: b.Root, Store: bucket.Plain(b.w.store), Rules: rules, Deep: true,
		Report: func(f check.Finding) { found = append(found, f) }, Progress: func(check.Progress) {},
	}
	if repair {
		b.Close()
		_, err = check.Repair(b.w.Context(), check.RepairOptions{Options: o, Prefix: prefix, Repaired: func(string, string) {}})
	} else {
		_, err = check.Run(b.w.Context(), o)
	}
	b.w.must(err)
	return found
}

func (b *broker) restore() error {
	_, err := restore.Run(b.w.Context(), restore.Options{
		Root: b.Root, Store: bucket.Plain(b.w.store), Prefix: prefix, SharePrefix: prefix, Volume: b.name,
		Explicit: true, BrokerOnly: true, TakeOver: true, Log: slog.New(slog.DiscardHandler),
	})
	return err
}

func (w *world) servedSidecars(_ context.Context, i int) (map[string][]byte, error) {
	return map[string][]byte{
		".index": w.indexes[i], ".timeindex": nil, ".txnindex": shifttest.Aborted(shifttest.ProducerID(aborted, uint16(shift))),
	}, nil
}
