package backup_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/upload/backup"
	"github.com/tierfs/tierfs/upload/backup/backuptest"
)

// period is the length of the history, in intervals.
const period = 48

// keeper is a node that keeps a history of the world's partition, and of no other. The partition's
// Start is the base offset of its first segment.
type keeper struct {
	*node
	w        *world
	period   time.Duration
	start    uint64 // set by DeleteRecords
	cleaned  uint64 // the log cleaner's checkpoint
	removed  []backup.RemovedSegment
	unlinked bool // the broker has deleted the files of the removed segments
	maxPack  int64
	warnings strings.Builder
}

func (w *world) keeper(n *node) *keeper {
	k := &keeper{node: n, w: w, period: period * interval}
	k.restart()
	return k
}

func (k *keeper) restart() {
	k.removed = nil
	k.w.restart(k.node, func(o *backup.Options) {
		o.Volume = k
		o.KeepDeleted = 24 * time.Hour
		o.MaxPack = k.maxPack
		o.History = func(topic string) time.Duration { return map[string]time.Duration{"orders": k.period}[topic] }
		o.Log = slog.New(slog.NewTextHandler(&k.warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
	})
}

func (k *keeper) Logs() ([]backup.Log, error) {
	logs, err := k.Volume.Logs()
	for i := range logs {
		l := &logs[i]
		l.First = l.Start
		if l.Name != name {
			continue
		}
		l.Start = max(l.Start, k.start)
		l.Cleaned = max(l.Cleaned, k.cleaned)
		l.KeepsHistory = k.period > 0
		if l.KeepsHistory {
			l.Removed = k.removed
		} else {
			l.Uploaded = max(l.Uploaded, l.Start)
		}
	}
	return logs, err
}

// retention rolls the log, and removes its sealed segments.
func (k *keeper) retention() {
	p := k.part()
	p.Roll()
	uploaded := p.Uploaded
	p.Uploaded = 0
	logs, err := k.Volume.Logs()
	k.w.must(err)
	all := logs[0].Segments
	for i, s := range all[:len(all)-1] {
		open := func(ctx context.Context) (backup.File, error) {
			if k.unlinked {
				return nil, fs.ErrNotExist
			}
			return s.Open(ctx)
		}
		k.removed = append(k.removed, backup.RemovedSegment{Segment: backup.Segment{Base: s.Base, Uploaded: s.Base < uploaded, Open: open}, Next: all[i+1].Base})
	}
	p.Segments = p.Segments[len(p.Segments)-1:]
	p.Start = p.Active().Base
}

// expireAtRestart leaves only a new leader epoch, and none of the files that retention removes.
func (k *keeper) expireAtRestart() {
	k.part().Epochs = kafka.Epochs{{Epoch: 2, Start: k.part().End}}
	k.unlinked = true
}

// other returns a replica of a topic without a history, with a backlog of batches of 5 KB.
func (k *keeper) other(batches int) *backuptest.Partition {
	p := k.Create("other-0", "t2", 0)
	for range batches {
		p.Append(newBatch(p.End, 0, bytes.Repeat([]byte("erase"), 1000)))
	}
	p.Watermark = p.End
	return p
}

// Two batches are in pieces and a third is in no store when retention removes them. kept is the number
// of batches in the history.
func TestRemovedBatchesAreKept(t *testing.T) {
	for name, tc := range map[string]struct {
		before func(*keeper, *backuptest.Partition)
		kept   int
		warns  bool
	}{
		"the file is read":      {func(*keeper, *backuptest.Partition) {}, 3, false},
		"it has dirty pages":    {func(_ *keeper, p *backuptest.Partition) { p.Active().Dirty = 20 }, 3, false},
		"it is unlinked":        {func(k *keeper, _ *backuptest.Partition) { k.unlinked = true }, 2, true},
		"it has an upload":      {func(_ *keeper, p *backuptest.Partition) { p.Uploaded = p.End }, 0, false},
		"the period is 0":       {func(k *keeper, _ *backuptest.Partition) { k.period = 0 }, 0, false},
		"the daemon is new":     {func(k *keeper, _ *backuptest.Partition) { k.restart() }, 3, false},
		"an outage comes first": {func(k *keeper, _ *backuptest.Partition) { k.retention(); k.w.failedRound(k.node) }, 3, false},
		"it is stored, and unlinked in a new leader epoch": {func(k *keeper, _ *backuptest.Partition) {
			k.w.rounds(1)
			k.expireAtRestart()
		}, 3, false},
		"it is partly stored, and unlinked in a new leader epoch": {func(k *keeper, _ *backuptest.Partition) { k.expireAtRestart() }, 2, true},
		"an unclean election has truncated it": {func(k *keeper, p *backuptest.Partition) {
			p.Truncate(2)
			k.w.log, k.w.epoch = k.w.log[:1], 1
			k.w.commit(10)
		}, 2, false},
		"a follower begins its log again after uncommitted batches": {func(k *keeper, p *backuptest.Partition) {
			k.w.rounds(1)
			p.Append(newBatch(p.End, 0, []byte("uncommitted")))
			p.Roll()
			p.Append(newBatch(p.End, 0, []byte("uncommitted")))
			p.End = 100
		}, 3, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			k := w.keeper(w.nodes[0])
			w.run(2)
			w.commit(10)
			tc.before(k, k.part())
			k.retention()
			w.rounds(1)
			k.unlinked = true
			w.rounds(2)
			k.restart()
			w.rounds(period - 4)
			w.wantStored(0, tc.kept)
			if slices.ContainsFunc(w.index(k.node).History, isDiscarded) != (w.epoch > 0 && !tc.warns) {
				t.Errorf("the history is %+v", w.index(k.node).History)
			}
			if size := k.Status().HistoryBytes; (size > 0) != (tc.kept > 0) || strings.Contains(k.warnings.String(), "gap") != tc.warns {
				t.Errorf("the history has %d bytes, and the warnings are %q", size, k.warnings.String())
			}
			w.rounds(2)
			w.wantStored(0, 0)
			w.rounds(int(backup.GracePeriod / interval))
			if x := w.index(k.node); len(w.packs())+len(x.History) > 0 {
				t.Errorf("%q and %+v remain", w.packs(), x.History)
			}
		})
	}
}

// failedRound runs a round in which the store refuses all PUTs.
func (w *world) failedRound(n *node) {
	w.store.SetHook(func(_ context.Context, op, _ string) error { return map[string]error{"put": errDown}[op] })
	defer w.store.SetHook(nil)
	if n.Round(w.Context()) == nil {
		w.Fatal("the round has succeeded")
	}
}

// The broker unlinks a removed segment long before the backlog of another partition is stored.
func TestRescueDoesNotWaitForABacklog(t *testing.T) {
	w := newWorld(t, 1)
	k := w.keeper(w.nodes[0])
	k.maxPack = 2000
	k.restart()
	other := k.other(10)
	w.commit(10)
	k.retention()
	w.rounds(1)
	if p := w.index(k.node).Partitions[1]; len(p.Pieces) == 0 {
		t.Errorf("the rescue has displaced %+v", p)
	}
	k.unlinked = true
	other.Off = true
	w.rounds(1)
	w.wantStored(0, 1)
}

// DeleteRecords deletes two of three batches. They stay for kept intervals after the event, and never
// return.
func TestDeletedRecordsExpire(t *testing.T) {
	for name, tc := range map[string]struct {
		period time.Duration
		event  func(*keeper)
		kept   int
	}{
		"nothing":          {period * interval, func(*keeper) {}, period},
		"a restart":        {period * interval, (*keeper).restart, period},
		"a deleted topic":  {period * interval, func(k *keeper) { clear(k.Partitions) }, period},
		"a shorter period": {24 * time.Hour, func(k *keeper) { k.period = 10 * interval }, 10},
		"a period of 0":    {period * interval, func(k *keeper) { k.period = 0 }, 0},
		"a new history":    {0, func(k *keeper) { k.period = period * interval }, 0},
	} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", restart ", restart), func(t *testing.T) {
				w := newWorld(t, 1)
				k := w.keeper(w.nodes[0])
				k.period = tc.period
				w.run(3)
				k.start = 4
				w.rounds(1)
				tc.event(k)
				if tc.kept > 0 {
					w.rounds(tc.kept)
					w.wantStored(0, 3)
					if k.Status().HistoryBytes == 0 {
						t.Error("the status shows no history")
					}
				}
				w.rounds(period / 24)
				w.wantStored(2, 3)
				if restart {
					k.restart()
				}
				if k.part() != nil && k.period > 0 {
					k.retention()
				}
				w.rounds(2)
				w.wantStored(2, 3)
			})
		}
	}
}

// Kafka Streams purges a repartition topic after each commit. A merged piece stays until the period
// of its last batch is over.
func TestConstantPurgesKeepTheIndexSmall(t *testing.T) {
	w := newWorld(t, 1)
	k := w.keeper(w.nodes[0])
	for i := range 4 * period {
		w.commit(10)
		k.start = k.part().End
		w.rounds(1)
		x := w.index(k.node)
		oldest := w.stored()[0]
		if len(x.History) > 25 || len(x.Partitions[0].Pieces) > 45 || oldest > max(0, i-period+1) || oldest < i-2*period {
			t.Fatalf("interval %d: %d marks and %d pieces, from batch %d on", i, len(x.History), len(x.Partitions[0].Pieces), oldest)
		}
		w.wantStored(oldest, i+1)
	}
}

// Three replicas keep one copy of the removed batches, in whichever order they remove them.
func TestReplicasShareTheHistory(t *testing.T) {
	for name, begin := range map[string]func(uploader *keeper, others []*keeper){
		"the uploader is first":   func(u *keeper, _ []*keeper) { u.retention() },
		"the uploader is last":    func(_ *keeper, others []*keeper) { others[0].retention(); others[1].retention() },
		"the uploader keeps none": func(u *keeper, _ []*keeper) { u.period = 0; u.retention() },
		"its upload counts from the middle of a batch": func(u *keeper, others []*keeper) {
			u.period = 0
			u.start = 5
			u.part().Roll()
			u.part().Uploaded = 6
			u.w.must(u.Round(u.w.Context()))
			others[0].retention()
			others[1].retention()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 3)
			var all []*keeper
			for _, n := range w.nodes {
				all = append(all, w.keeper(n))
			}
			w.rounds(2)
			w.run(3)
			first, _ := w.uploader()
			i := slices.Index(w.nodes, first)
			begin(all[i], slices.Delete(slices.Clone(all), i, i+1))
			w.rounds(3)
			for _, k := range all {
				k.retention()
			}
			w.rounds(2)
			for _, k := range all {
				k.unlinked = true
			}
			w.rounds(period - 6)
			w.wantStored(0, 3)
			w.rounds(10)
			w.wantStored(0, 0)
			for _, k := range all {
				if k.warnings.Len() > 0 {
					t.Errorf("%s: %s", k.ID.Name, k.warnings.String())
				}
			}
		})
	}
}

// A kept piece must not keep the records of a topic without a history in the bucket.
func TestKeptPiecesLeaveSparsePacks(t *testing.T) {
	w := newWorld(t, 1)
	k := w.keeper(w.nodes[0])
	k.period = 2 * backup.GracePeriod
	other := k.other(1)
	w.run(1)
	other.Start = other.End
	k.retention()
	w.rounds(int(backup.GracePeriod/interval) + 2)
	w.wantStored(0, 1)
	for _, key := range w.store.Keys() {
		if data, _ := w.store.Bytes(key); bytes.Contains(data, []byte("erase")) {
			t.Errorf("%s still has the other topic's records", key)
		}
	}
}

// A full store refuses the index that would release the packs of a history that has ended.
func TestFullStoreIsFreed(t *testing.T) {
	w := newWorld(t, 1)
	k := w.keeper(w.nodes[0])
	k.other(1)
	w.rounds(1)
	w.run(2)
	k.retention()
	w.rounds(1)

	quota := len(w.packs())
	w.store.SetHook(func(_ context.Context, op, _ string) error {
		if op == "put" && len(w.packs()) >= quota {
			return objstore.ErrFull
		}
		return nil
	})
	w.commit(10)
	if err := k.Round(t.Context()); !errors.Is(err, objstore.ErrFull) || len(w.packs()) != quota {
		t.Fatalf("within the history, the round has left %d of %d packs, and returned %v", len(w.packs()), quota, err)
	}

	k.period = 0
	if err := k.Round(t.Context()); !errors.Is(err, objstore.ErrFull) {
		t.Fatalf("the round returned %v", err)
	}
	w.rounds(1)
	for _, entry := range w.index(k.node).Entries() {
		if batches := w.batches(k.node, entry); len(batches) != 1 {
			t.Errorf("the store has %d batches of %s, want 1", len(batches), entry.Name)
		}
	}
}

// The backup drops the pieces of a log that a crash has changed. Their earlier records are still valid.
func TestFullStoreKeepsPiecesUntilTheirRefill(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	w.run(2)
	packs := w.packs()

	w.restart(n, nil)
	n.part().Truncate(2)
	w.log = w.log[:1]
	w.commit(20)
	w.store.SetHook(func(_ context.Context, op, _ string) error { return map[string]error{"put": objstore.ErrFull}[op] })

	if err := n.Round(t.Context()); !errors.Is(err, objstore.ErrFull) || !slices.Equal(w.packs(), packs) {
		t.Errorf("the round has left %q of %q, and returned %v", w.packs(), packs, err)
	}
}
