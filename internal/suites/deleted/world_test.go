//go:build system

package deleted

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/bugtest"
	"github.com/tierfs/tierfs/internal/testutil/clocktest"
	"github.com/tierfs/tierfs/internal/testutil/replicatest"
	"github.com/tierfs/tierfs/internal/testutil/uploadtest"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/retention"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/upload"
	"github.com/tierfs/tierfs/upload/backup"
	"github.com/tierfs/tierfs/upload/evict"
	"github.com/tierfs/tierfs/upload/housekeep"
)

const (
	prefix  = "p"
	cluster = "c"
	// oldID and newID are the ids of two topics named "t".
	oldID, newID = "AAAAAAAAAAAAAAAAAAAAAQ", "AAAAAAAAAAAAAAAAAAAAAg"
	partition    = "t-0"
	perSegment   = 10 // records

	period      = time.Hour
	gracePeriod = time.Minute
	// settle is enough for uploads, manifests, the grace period and the deletion of shared objects.
	settle = 4 * time.Minute
)

// world is a cluster in a synctest bubble.
type world struct {
	t      *testing.T
	store  *sim.Store
	shares bool
	ring   codec.StaticKeys // the keys of the commands
}

// eachMode runs a test with shared and with private objects.
func eachMode(t *testing.T, test func(*testing.T, *world)) {
	t.Run("shared", func(t *testing.T) { bubble(t, true, test) })
	t.Run("private", func(t *testing.T) { bubble(t, false, test) })
}

func bubble(t *testing.T, shares bool, test func(*testing.T, *world)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(segmenttest.Epoch.Add(time.Hour)))
		test(t, &world{t: t, store: sim.New(sim.Options{}), shares: shares})
	})
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) after(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// keys returns the keys in the store that contain a text.
func (w *world) keys(text string) []string {
	return slices.DeleteFunc(w.store.Keys(), func(key string) bool { return !strings.Contains(key, text) })
}

func (w *world) catalog() *catalog.Catalog {
	w.t.Helper()
	c, err := catalog.Open(w.t.Context(), catalog.Options{Store: bucket.New(w.store, w.ring), Prefix: prefix, SharePrefix: prefix})
	w.must(err)
	return c
}

// want compares the store's topics with descriptions such as "old deleted 10-30", which have the log
// start offset and the end offset. It also compares the bytes of each log with those produced.
func (w *world) want(want ...string) {
	w.t.Helper()
	c := w.catalog()
	topics, findings, err := c.Topics(w.t.Context())
	w.must(err)
	var got []string
	for _, t := range topics {
		l, err := c.OpenLog(w.t.Context(), t.Partition(0))
		w.must(err)
		findings = append(findings, l.Findings()...)
		state := map[bool]string{true: "exists", false: "deleted"}[t.Deleted.IsZero()]
		got = append(got, fmt.Sprintf("%s %s %d-%d", map[string]string{oldID: "old", newID: "new"}[t.ID], state, l.Start, l.Next))
		for _, s := range l.Segments {
			var read bytes.Buffer
			w.must(l.Read(w.t.Context(), s, func(r io.Reader) error {
				_, err := read.ReadFrom(r)
				return err
			}))
			if log, _ := content(t.ID, s.Start); !bytes.Equal(read.Bytes(), log) {
				w.t.Errorf("topic %s: the segment at offset %d has other bytes than were produced", t.ID, s.Start)
			}
		}
	}
	if !slices.Equal(got, want) || len(findings) > 0 {
		w.t.Fatalf("the store has %q with the findings %v, want %q", got, findings, want)
	}
}

// wantNothing checks that the store has no object of any partition.
func (w *world) wantNothing() {
	w.t.Helper()
	if left := slices.Concat(w.keys("/"+partition+"/"), w.keys("/deleted-"), w.keys("/manifest-")); len(left) > 0 {
		w.t.Fatalf("the store still has %q", left)
	}
}

// content returns a segment of a topic, and its index.
func content(topicID string, start uint64) (log, index []byte) {
	log, index, _ = segmenttest.Kafka(start, 2, perSegment/2, map[string]int{oldID: 100, newID: 120}[topicID])
	return log, index
}

// broker is a log directory with its volume, and the background work of its mount.
type broker struct {
	*world
	*replicatest.LogDir
	name      string
	keep      time.Duration // volume.Options.KeepDeleted of the next mount
	history   *atomic.Int64 // the period of the history; nil for a mount without the backup
	tails     bool          // the next mount uploads tails
	compacted bool
	busy      bool              // the next mount is never idle, and has the default intervals of housekeeping
	mountKeys codec.Keys        // of the next mount; may be nil
	step      func(name string) // volume.Options.Step of the next mount
	log       *slog.Logger      // of the volume
	volume    *volume.Volume
	loops     *upload.Background
	manifests *upload.Manifests
	backup    *backup.Backup // nil without tails
	stop      func()

	machine *clocktest.Machine // nil unless the clock can be wrong

	active, end uint64 // the base offset of the last segment, and the log end offset
}

// broker formats a log directory. It is not mounted yet.
func (w *world) broker(name string, node int) *broker {
	b := w.disk(name)
	b.Format(cluster, node)
	return b
}

// disk returns an empty directory for a volume.
func (w *world) disk(name string) *broker {
	b := &broker{world: w, LogDir: replicatest.NewLogDir(w.t, name), name: name, keep: period}
	w.t.Cleanup(b.kill)
	return b
}

// replicas returns mounted brokers that have uploaded the offsets 0 to 29 of the old topic.
func (w *world) replicas(names ...string) (all []*broker) {
	for i, name := range names {
		b := w.broker(name, i+1)
		b.fill(oldID, 0, 30, "0 0")
		b.mount()
		all = append(all, b)
	}
	w.after(settle)
	return all
}

func (b *broker) write(name, text string) {
	b.t.Helper()
	b.WriteFile(name, []byte(text))
}

// fill writes sealed segments from one offset to before another, and an empty active segment. The
// volume must not be mounted.
func (b *broker) fill(topicID string, from, next uint64, epochs ...string) {
	b.t.Helper()
	b.write(partition+"/"+bucket.TopicFile, "version: 0\ntopic_id: "+topicID)
	b.epochs(epochs...)
	for start := from; start < next; start += perSegment {
		log, index := content(topicID, start)
		b.write(partition+"/"+backing.SegmentName(start), string(log))
		b.write(partition+"/"+segment.FormatBaseOffset(start)+".index", string(index))
		b.write(partition+"/"+segment.FormatBaseOffset(start)+".timeindex", "")
	}
	b.write(partition+"/"+backing.SegmentName(next), "")
	b.active = next
	b.commit(next)
}

// commit sets the log end offset, and the checkpoints that follow it.
func (b *broker) commit(end uint64) {
	b.end = end
	b.checkpoint("recovery-point-offset-checkpoint", end)
	b.checkpoint(bucket.WatermarkFile, end)
}

func (b *broker) epochs(entries ...string) {
	b.write(partition+"/"+bucket.LeaderEpochFile, fmt.Sprintf("0\n%d\n%s\n", len(entries), strings.Join(entries, "\n")))
}

func (b *broker) checkpoint(file string, offset uint64) {
	b.write(file, fmt.Sprintf("0\n1\nt 0 %d\n", offset))
}

func (b *broker) mount() {
	b.t.Helper()
	var store *bucket.Bucket = bucket.Plain(b.store)
	if b.mountKeys != nil {
		store = bucket.New(store, b.mountKeys)
	}
	o := volume.Options{Root: b.Root, Store: store, Prefix: prefix, Name: b.name, DeleteGrace: gracePeriod, KeepDeleted: b.keep, Step: b.step}
	b.log = alert.Watch(bugtest.Fatal(nil))
	o.Log = b.log
	if b.machine != nil {
		o.Clock = b.machine.NewClock()
	}
	if b.shares {
		o.Share = membership.Sharing{Group: cluster, Prefix: prefix, Wait: time.Second}
	}
	if b.history != nil {
		o.History = b.historyOf
	}
	if b.compacted {
		o.Compaction = func(string, string) retention.Compaction {
			return retention.Compaction{Policy: retention.PolicyCompact, Upload: true}
		}
	}
	var err error
	b.volume, err = volume.Open(b.t.Context(), o)
	b.must(err)
	housekeeping := housekeep.Options{
		Store: store, Prefix: prefix, Interval: 5 * time.Minute, Requests: 1000,
		SweepInterval: 5 * time.Minute, MinAge: 5 * time.Minute, VerifyInterval: 5 * time.Minute,
	}
	if b.busy {
		const day = 24 * time.Hour
		housekeeping.SweepInterval, housekeeping.MinAge, housekeeping.VerifyInterval = day, day, day
		housekeeping.IdleTimeout = 10 * time.Second
		housekeeping.Answered = func() int64 { return time.Now().UnixMilli() }
	}
	b.loops = uploadtest.New(upload.Options{
		Volume: b.volume, Store: store, Housekeeping: housekeeping,
		Retention: evict.Retention{For: func(string) evict.Rule { return evict.Rule{Tiered: true} }}, // evicts at once
		Disk:      func() (evict.Disk, error) { return evict.Disk{Used: 1, Total: 1 << 30}, nil },
	})
	b.manifests = b.loops.Manifests(time.Minute)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = b.loops.Run(ctx) })
	running.Go(func() { b.manifests.Run(ctx) })
	if b.tails {
		b.backup = b.newBackup(store)
		running.Go(func() { b.backup.Run(ctx) })
	}
	b.stop = func() {
		cancel()
		running.Wait()
	}
	synctest.Wait()
}

// kill ends the mount without a further request.
func (b *broker) kill() {
	if b.volume != nil {
		b.stop()
		b.must(b.volume.Close())
		b.volume = nil
	}
}

func (b *broker) unmount() {
	b.stop()
	b.manifests.Finish(b.t.Context())
	b.kill()
}

func (b *broker) remount() {
	b.kill()
	b.mount()
}

// deleteSegment removes a segment as retention does.
func (b *broker) deleteSegment(start uint64) {
	b.t.Helper()
	b.In(partition, func(d volume.Dir) {
		for _, suffix := range []string{".log", ".index", ".timeindex"} {
			name := segment.FormatBaseOffset(start) + suffix
			b.must(b.volume.Namespace.Rename(d, name, d, name+".deleted", 0))
			b.must(b.volume.Namespace.Unlink(d, name+".deleted"))
		}
	})
}

const renamed = partition + ".0123456789abcdef0123456789abcdef-delete"

// remove removes the replica as Kafka does, both for a deleted topic and after a move.
func (b *broker) remove() {
	b.t.Helper()
	b.rename(renamed)
	b.unlinkAll()
}

func (b *broker) rename(to string) {
	b.t.Helper()
	b.In(".", func(root volume.Dir) { b.must(b.volume.Namespace.Rename(root, partition, root, to, 0)) })
}

func (b *broker) unlinkAll() {
	b.t.Helper()
	b.removeDir(renamed)
}

func (b *broker) removeDir(dir string) {
	b.t.Helper()
	entries, err := os.ReadDir(filepath.Join(b.Dir, dir))
	b.must(err)
	b.In(dir, func(d volume.Dir) {
		for _, e := range entries {
			if name, remote := backing.VisibleOfRemote(e.Name()); remote {
				b.must(b.volume.Namespace.Unlink(d, name))
			} else if !b.volume.Namespace.Reserves(d, e.Name()) {
				b.must(b.volume.Namespace.Unlink(d, e.Name()))
			}
		}
	})
	b.In(".", func(root volume.Dir) { b.must(b.volume.Namespace.Rmdir(root, dir)) })
}
