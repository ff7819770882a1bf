package backup_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/upload/backup"
	"github.com/tierfs/tierfs/upload/backup/backuptest"
)

const (
	interval    = time.Minute
	keepDeleted = 30 * time.Minute
	name        = "orders-0"
)

// world is a cluster whose volumes all begin with an empty replica of one partition.
type world struct {
	*testing.T
	store *sim.Store
	now   time.Time
	nodes []*node
	log   [][]byte // the batches that commit has produced, two offsets each
	epoch int32

	minSavings int64
}

type node struct {
	*backuptest.Volume
	*backup.Backup
	down bool
}

func (n *node) part() *backuptest.Partition { return n.Partitions[name] }

func newWorld(t *testing.T, nodes int) *world {
	w := &world{T: t, store: sim.New(sim.Options{}), now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
	for i := range nodes {
		n := &node{Volume: backuptest.NewVolume(fmt.Sprint("v", i))}
		n.Create(name, "t1", 0)
		w.restart(n, nil)
		w.nodes = append(w.nodes, n)
	}
	return w
}

// restart gives a node a new backup, whose options change may modify.
func (w *world) restart(n *node, change func(*backup.Options)) {
	o := backup.Options{Volume: n.Volume, Store: bucket.Plain(w.store), Interval: interval, KeepDeleted: keepDeleted, Now: func() time.Time { return w.now }}
	o.MinSavings = w.minSavings
	if change != nil {
		change(&o)
	}
	n.Backup = backup.New(o)
}

// newBatch returns a batch of two records whose timestamps are in the distant future.
func newBatch(base uint64, epoch int32, value []byte) []byte {
	b := kafka.EncodeBatch(base, time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC), [][]byte{value, nil})
	binary.BigEndian.PutUint32(b[12:], uint32(epoch))
	return b
}

// commit produces a batch, and commits it on the nodes that are up and have all earlier ones.
func (w *world) commit(size int) {
	base := uint64(2 * len(w.log))
	b := newBatch(base, w.epoch, fmt.Appendf(make([]byte, size), "%d in %d at %v", base, w.epoch, w.now))
	w.log = append(w.log, b)
	for _, n := range w.nodes {
		if p := n.part(); p != nil && !n.down && p.End == base {
			p.Append(b)
			p.Watermark = p.End
		}
	}
}

// rounds lets intervals pass, with a round of each node that is up.
func (w *world) rounds(count int) {
	w.Helper()
	for range count {
		w.now = w.now.Add(interval)
		for _, n := range w.nodes {
			if !n.down {
				w.must(n.Round(w.Context()))
			}
		}
	}
}

// run commits a batch in each of several intervals.
func (w *world) run(intervals int) {
	w.Helper()
	for range intervals {
		w.commit(10)
		w.rounds(1)
	}
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// index returns a node's stored index, which is empty if there is none.
func (w *world) index(n *node) *tail.Index {
	w.Helper()
	b, ok := w.store.Bytes(n.Location().IndexKey())
	if !ok {
		return &tail.Index{}
	}
	x, err := tail.Decode(b)
	w.must(err)
	return x
}

// batches returns the batches in the pieces of an entry of a node's index, by base offset.
func (w *world) batches(n *node, p tail.Partition) map[uint64][]byte {
	w.Helper()
	all := map[uint64][]byte{}
	for _, piece := range p.Pieces {
		pack, _ := w.store.Bytes(n.Location().PackKey(piece.Pack))
		if int64(len(pack)) < piece.Position+piece.Size {
			w.Fatalf("%s: the pack of %+v is missing or short", n.ID.Name, piece)
		}
		data := pack[piece.Position : piece.Position+piece.Size]
		w.must(segment.Headers(bytes.NewReader(data), 0, piece.Size, segment.Kafka, func(b segment.Batch) error {
			if b.Base < piece.From || b.Last >= piece.Next {
				return errors.New("a batch is outside of its piece")
			}
			all[b.Base] = data[b.Position : b.Position+b.Size]
			return nil
		}))
	}
	return all
}

// isDiscarded reports whether only a recovery point on their own lineage reads the records of a history entry.
func isDiscarded(r tail.Removal) bool { return r.LostEpochs != nil }

// stored returns the indexes in w.log of the batches that the given nodes, or all, have in pieces.
func (w *world) stored(nodes ...*node) (found []int) {
	w.Helper()
	if len(nodes) == 0 {
		nodes = w.nodes
	}
	for _, n := range nodes {
		x := w.index(n)
		x.History = slices.DeleteFunc(x.History, isDiscarded)
		for _, p := range x.Entries() {
			for base, b := range w.batches(n, p) {
				if i := int(base / 2); i >= len(w.log) || !bytes.Equal(b, w.log[i]) {
					w.Fatalf("%s has a batch at offset %d that is not in the log", n.ID.Name, base)
				}
				found = append(found, int(base/2))
			}
		}
	}
	slices.Sort(found)
	return found
}

// wantStored checks that the given nodes, or all, have exactly one copy of the batches from to before
// next.
func (w *world) wantStored(from, next int, nodes ...*node) {
	w.Helper()
	var want []int
	for i := from; i < next; i++ {
		want = append(want, i)
	}
	if got := w.stored(nodes...); !slices.Equal(got, want) {
		w.Fatalf("the store has the batches %v, want %v", got, want)
	}
}

// uploader returns the node that has the newest batch, and the others.
func (w *world) uploader() (*node, []*node) {
	w.Helper()
	for i, n := range w.nodes {
		if slices.Contains(w.stored(n), len(w.log)-1) {
			return n, slices.Delete(slices.Clone(w.nodes), i, i+1)
		}
	}
	w.Fatal("the newest batch is not stored")
	return nil, nil
}

func (w *world) packs() (keys []string) {
	for _, key := range w.store.Keys() {
		if _, _, ok := tail.ParsePackKey(key); ok {
			keys = append(keys, key)
		}
	}
	return keys
}

var errDown = fmt.Errorf("%w: the store is down", objstore.ErrTransient)
