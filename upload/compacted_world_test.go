package upload

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/retention"
)

// table is a replica of the compacted partition t-0, with a simulated log cleaner. Each batch has one
// record, so a list of offsets describes a segment.
type table struct {
	*world
	rule     atomic.Pointer[retention.Compaction]
	segments []tableSegment // the last one is active
	cleaned  uint64         // the cleaner's checkpoint
	steps    []func()       // the remaining file operations of the cleaner's pass
	stopRun  func()
}

type tableSegment struct {
	base    uint64
	offsets []uint64
}

func (s tableSegment) name(suffix string) string { return segment.FormatBaseOffset(s.base) + suffix }

func (s tableSegment) log() (log []byte) {
	for _, offset := range s.offsets {
		batch, _, _ := segmenttest.Kafka(offset, 1, 1, 20)
		log = append(log, batch...)
	}
	return log
}

// sidecar returns the content of a .txnindex that fits no other version of the segment.
func (s tableSegment) sidecar() []byte { return fmt.Append(nil, s.offsets) }

// newTable creates a replica with an empty log, and mounts it. Replicas share the store of w.
func newTable(w *world, node int, share membership.Sharing, rule retention.Compaction) *table {
	r := &table{
		world:    &world{t: w.t, path: w.t.TempDir(), store: w.store, puts: w.puts, opt: w.opt, tier: w.tier},
		segments: []tableSegment{{}},
	}
	r.rule.Store(&rule)
	r.tier.Name, r.tier.Share, r.tier.DeleteGrace = fmt.Sprint("v", node), share, 0
	r.tier.Compaction = func(string, string) retention.Compaction { return *r.rule.Load() }
	r.write("meta.properties", fmt.Appendf(nil, "version=1\ncluster.id=c\nnode.id=%d\n", node))
	r.do(os.Mkdir(filepath.Join(r.path, "t-0"), 0o755))
	r.write("t-0/partition.metadata", []byte("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ"))
	r.write("t-0/leader-epoch-checkpoint", []byte("0\n1\n0 0\n"))
	r.write(logName("t-0", 0), nil)
	r.mount()
	return r
}

func (r *table) mount() {
	r.open()
	manifests := r.b.Manifests(time.Minute)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		manifests.Run(ctx)
	}()
	r.stopRun = func() {
		cancel()
		<-ended
	}
}

// crash ends the mount without the final manifests.
func (r *table) crash() {
	r.stopRun()
	r.close()
}

func (r *table) setRule(rule retention.Compaction) {
	r.rule.Store(&rule)
	r.partition("t-0").ApplyCompaction()
	r.b.Tune(Tuning{})
}

func (r *table) put(name string, content []byte) { r.create("t-0", name, content).close() }

// roll appends n records to the active segment, and begins the next one.
func (r *table) roll(n uint64) {
	active := &r.segments[len(r.segments)-1]
	for i := range n {
		active.offsets = append(active.offsets, active.base+i)
	}
	f := r.edit("t-0", active.name(".log"))
	f.write(0, active.log())
	f.close()
	r.put(active.name(".index"), nil)
	r.put(active.name(".timeindex"), nil)
	r.put(active.name(".txnindex"), active.sidecar())
	next := tableSegment{base: active.base + n}
	r.segments = append(r.segments, next)
	r.put(next.name(".log"), nil)
	r.put(next.name(".snapshot"), []byte("producers"))
	r.checkpoint(map[string]uint64{"t-0": next.base})
}

// planPass queues the file operations of one pass of the cleaner over all sealed segments, in Kafka's
// order. groupSize returns how many segments are merged into the next one.
func (r *table) planPass(keep func(offset uint64) bool, groupSize func() int) {
	sealed, active := r.segments[:len(r.segments)-1], r.segments[len(r.segments)-1]
	var after []tableSegment
	for len(sealed) > 0 {
		group := sealed[:min(groupSize(), len(sealed))]
		merged := tableSegment{base: group[0].base}
		for _, s := range group {
			merged.offsets = append(merged.offsets, slices.DeleteFunc(slices.Clone(s.offsets), func(o uint64) bool { return !keep(o) })...)
		}
		r.planSwap(group, merged)
		after, sealed = append(after, merged), sealed[len(group):]
	}
	r.segments, r.cleaned = append(after, active), active.base
	r.steps = append(r.steps, func() {
		r.create(".", "cleaner-offset-checkpoint.tmp", fmt.Appendf(nil, "0\n1\nt 0 %d\n", active.base)).close()
		r.do(r.v.Namespace.Rename(r.dir("."), "cleaner-offset-checkpoint.tmp", r.dir("."), "cleaner-offset-checkpoint", 0))
	})
}

func (r *table) planSwap(old []tableSegment, merged tableSegment) {
	suffixes := []string{".log", ".index", ".timeindex", ".txnindex"}
	rename := func(s tableSegment, from, to string) {
		for _, suffix := range suffixes {
			r.steps = append(r.steps, func() {
				d := r.dir("t-0")
				r.do(r.v.Namespace.Rename(d, s.name(suffix+from), d, s.name(suffix+to), 0))
			})
		}
	}
	r.steps = append(r.steps, func() {
		r.put(merged.name(".log.cleaned"), merged.log())
		r.put(merged.name(".index.cleaned"), nil)
		r.put(merged.name(".timeindex.cleaned"), nil)
		r.put(merged.name(".txnindex.cleaned"), merged.sidecar())
	})
	rename(merged, ".cleaned", ".swap")
	for _, s := range old {
		rename(s, "", ".deleted")
		r.steps = append(r.steps, func() {
			for _, suffix := range suffixes {
				r.do(r.v.Namespace.Unlink(r.dir("t-0"), s.name(suffix+".deleted")))
			}
		})
	}
	rename(merged, ".swap", "")
}

// clean runs at most n of the queued file operations.
func (r *table) clean(n int) {
	for ; n > 0 && len(r.steps) > 0; n-- {
		r.steps[0]()
		r.steps = r.steps[1:]
	}
}

// pass runs a whole pass of the cleaner.
func (r *table) pass(groupSize int, keep func(offset uint64) bool) {
	r.planPass(keep, func() int { return groupSize })
	r.clean(len(r.steps))
}

// offsets returns the offsets of the sealed segments.
func (r *table) offsets() (all []uint64) {
	for _, s := range r.segments {
		all = append(all, s.offsets...)
	}
	return all
}

// recovered returns the log of t-0 that the store has if all volumes are lost now, and its offsets.
// query may be nil.
func (w *world) recovered(query func(*catalog.Catalog, *catalog.Partition)) (l *catalog.Reader, offsets []uint64) {
	w.t.Helper()
	ctx, store := w.t.Context(), w.store.Clone()
	store.SetHook(nil)
	c, err := catalog.Open(ctx, catalog.Options{Store: bucket.Plain(store), Prefix: "p", SharePrefix: "p", Now: time.Now().Add(24 * time.Hour)})
	w.do(err)
	q := catalog.Partition{Name: "t-0", TopicID: "AAAAAAAAAAAAAAAAAAAAAQ"}
	if query != nil {
		query(c, &q)
	}
	l, err = c.OpenLog(ctx, q)
	w.do(err)
	for _, s := range l.Segments {
		w.do(l.Read(ctx, s, func(from io.Reader) error {
			_, err := segment.Walk(from, s.Size, s.Start, segment.Kafka, func(b segment.Batch) error {
				offsets = append(offsets, b.Base)
				return nil
			})
			return err
		}))
	}
	return l, offsets
}
