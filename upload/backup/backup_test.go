package backup_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/upload/backup"
)

func TestOnlyCommittedBatches(t *testing.T) {
	w := newWorld(t, 1)
	p := w.nodes[0].part()
	for range 3 {
		w.commit(10)
	}
	p.Watermark = 3 // inside the second batch
	w.rounds(1)
	w.wantStored(0, 1)
	p.Watermark = 6
	w.rounds(1)
	w.wantStored(0, 3)

	puts := w.store.Count("put")
	w.rounds(3)
	if n := w.store.Count("put") - puts; n != 0 {
		t.Errorf("an idle volume sent %d PUTs", n)
	}
}

func TestDirtyPagesAreFlushedWithoutBlocking(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	w.commit(10)
	w.commit(10)
	n.part().Active().Dirty = 5
	n.part().Roll()
	w.commit(10)
	n.part().Active().Dirty = len(w.log[2])
	w.rounds(1)
	w.wantStored(0, 3)
	if n.Syncs != 0 {
		t.Errorf("%d flushes blocked the broker", n.Syncs)
	}
}

// The backup completes a segment that it has begun, leaves a whole one to its upload, and does not
// count that one as stored.
func TestQueuedSegments(t *testing.T) {
	w := newWorld(t, 1)
	p := w.nodes[0].part()
	w.commit(10)
	w.rounds(1)
	for range 2 {
		w.commit(10)
		p.Active().Queued = true
		p.Roll()
	}
	w.commit(10)
	w.rounds(3)
	w.wantStored(0, 2)
	if w.nodes[0].Status().Age == 0 {
		t.Error("the status says that all records are stored")
	}

	p.Segments[1].Queued = false
	w.rounds(1)
	w.wantStored(0, 4)
}

// On a saturated disk, a round that has used up its time stores what it has read.
func TestRoundEndsOnASaturatedDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		p := w.nodes[0].part()
		for range 3 {
			w.commit(10)
		}
		pacer := diskpacer.New(nil)
		p.Active().OnOpen = func() {
			time.Sleep(time.Hour)
			pacer.WroteBack(time.Second)
		}
		if err := w.nodes[0].Round(pacer.For(t.Context(), diskpacer.Backup)); err != nil {
			t.Fatal(err)
		}
		w.wantStored(0, 1)

		p.Active().OnOpen = nil
		w.rounds(1)
		w.wantStored(0, 3)
	})
}

func TestOutdatedCheckpoint(t *testing.T) {
	w := newWorld(t, 1)
	w.commit(10)
	w.nodes[0].part().Watermark = 100
	if err := w.nodes[0].Round(t.Context()); err == nil || !strings.Contains(err.Error(), "beyond the end") {
		t.Errorf("got %v", err)
	}
	w.wantStored(0, 0)
}

// A corrupt batch ends the volume's tail, is reported, and is uploaded by another replica.
func TestCorruptBatch(t *testing.T) {
	w := newWorld(t, 2)
	w.rounds(2)
	w.run(1)
	first, others := w.uploader()
	w.commit(10)
	w.commit(10)
	data := first.part().Active().Data
	data[len(data)-1] ^= 1
	if err := first.Round(t.Context()); !errors.Is(err, segment.ErrChecksum) || !errors.Is(first.Status().Err, segment.ErrChecksum) {
		t.Fatalf("got %v", err)
	}
	w.wantStored(0, 2)
	first.down = true
	w.rounds(3)
	w.wantStored(2, 3, others[0])
}

// A compacted log has offsets without batches, which are no gap in its tail.
func TestOffsetsWithoutBatches(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	p := n.part()
	p.Compacted = true
	p.Append(newBatch(4, 0, nil))
	p.End = 10
	p.Roll()
	p.End = 20
	p.Roll()
	p.Append(newBatch(24, 0, nil))
	p.Watermark = p.End
	w.rounds(1)
	got := w.index(n).Partitions[0].Pieces
	if len(got) != 2 || got[0].From != 0 || got[0].Next != got[1].From || got[1].Next != 26 || n.Status().Age != 0 {
		t.Errorf("got %+v, %+v", got, n.Status())
	}
}

func TestRestartResumes(t *testing.T) {
	w := newWorld(t, 1)
	w.run(3)
	w.restart(w.nodes[0], nil)
	w.run(1)
	w.wantStored(0, 4)
	if len(w.packs()) != 4 || len(w.index(w.nodes[0]).Packs) != 4 {
		t.Errorf("got the packs %v", w.packs())
	}
}

func TestTruncation(t *testing.T) {
	for name, epoch := range map[string]int32{"in a new epoch": 1, "in the same epoch": 0} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			w.run(4)
			w.restart(w.nodes[0], nil)
			w.nodes[0].part().Truncate(4)
			w.log, w.epoch = w.log[:2], epoch
			for range 3 {
				w.commit(10)
			}
			w.rounds(1)
			w.wantStored(0, 5)
		})
	}
}

// A replica that has lost committed records keeps their pieces until its lineage differs.
func TestLostRecordsStayInTheTail(t *testing.T) {
	w := newWorld(t, 1)
	w.run(2)
	w.epoch = 1
	w.run(2)
	w.nodes[0].part().Truncate(2)
	w.rounds(2)
	w.wantStored(0, 4)
	w.log, w.epoch = w.log[:1], 2
	w.run(1)
	w.wantStored(0, 2)
}

func TestObsoletePacksAreDeletedAfterTheGracePeriod(t *testing.T) {
	w := newWorld(t, 1)
	p := w.nodes[0].part()
	w.run(3)
	p.Roll()
	w.run(1)
	p.Start = 2
	w.rounds(1)
	w.wantStored(1, 4)
	p.Uploaded = 6
	w.rounds(int(backup.GracePeriod/interval) - 1)
	w.wantStored(3, 4)
	if len(w.packs()) != 4 {
		t.Fatalf("within the grace period: %v", w.packs())
	}
	w.rounds(2)
	if len(w.packs()) != 1 {
		t.Errorf("after the grace period: %v", w.packs())
	}
}

func TestOrphanedAndLostPacks(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	w.run(2)
	w.must(w.store.Delete(t.Context(), w.packs()[0]))
	w.commit(10)
	w.store.SetHook(func(_ context.Context, op, key string) error {
		if op == "put" && key == n.Location().IndexKey() {
			return errDown
		}
		return nil
	})
	if err := n.Round(t.Context()); !errors.Is(err, errDown) {
		t.Fatal(err)
	}
	w.store.SetHook(nil)
	w.restart(n, nil)
	w.rounds(int(backup.GracePeriod/interval) + 1)
	w.wantStored(0, 3)
	if len(w.packs()) != len(w.index(n).Packs) {
		t.Errorf("got the packs %v", w.packs())
	}
}

// A quiet partition does not keep a pack that is mostly a busy partition's obsolete records.
func TestSparsePack(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	busy := n.Create("busy-0", "t2", 0)
	busy.Append(newBatch(0, 0, make([]byte, 1<<20)))
	busy.Watermark = 2
	w.run(1)
	busy.Roll()
	busy.Uploaded = 2
	w.rounds(2 + lagRounds)
	w.wantStored(0, 1)
	if n.Status().Bytes > 1000 {
		t.Errorf("got %+v", n.Status())
	}
}

// A backlog is uploaded in several rounds, and after the new records of other partitions.
func TestBacklog(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	w.restart(n, func(o *backup.Options) { o.MinRound = 17 << 20 })
	for _, size := range []int{5 << 20, 5 << 20, 5 << 20, 2 << 20, 10, 10} {
		w.commit(size)
	}
	quiet := n.Create("quiet-0", "t2", 0)
	quiet.Append(newBatch(0, 0, nil))
	quiet.Watermark = 2
	w.rounds(1)
	x := w.index(n)
	if p := x.Partitions[0].Pieces; len(p) != 2 || p[0].Size > tail.MaxPiece || p[1].Next != 8 || len(x.Partitions[1].Pieces) != 1 {
		t.Fatalf("got %+v", x.Partitions)
	}
	delete(n.Partitions, "quiet-0")
	w.rounds(1)
	if got := w.batches(n, w.index(n).Partitions[0]); len(got) != 6 || !bytes.Equal(got[10], w.log[5]) {
		t.Errorf("got %d batches", len(got))
	}
}

func TestFinishUploadsABacklog(t *testing.T) {
	w := newWorld(t, 1)
	w.restart(w.nodes[0], func(o *backup.Options) { o.MinRound = 1000 })
	for range 3 {
		w.commit(1000)
	}
	w.must(w.nodes[0].Finish(t.Context()))
	w.wantStored(0, 3)
	if state := w.index(w.nodes[0]).State; state != tail.Unmounted {
		t.Errorf("the index has the state %d", state)
	}
}

func TestInterruptedFinishClaimsNoEnd(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	w.restart(n, func(o *backup.Options) { o.MinRound = 1000 })
	w.rounds(1)
	for range 3 {
		w.commit(1000)
	}
	indexed := false
	w.store.SetHook(func(_ context.Context, op, key string) error {
		if op == "put" && indexed {
			return errDown
		}
		indexed = indexed || (op == "put" && key == n.Location().IndexKey())
		return nil
	})
	if err := n.Finish(t.Context()); !errors.Is(err, errDown) {
		t.Fatalf("got %v", err)
	}
	if x := w.index(n); x.State != tail.Running || len(x.Partitions[0].Pieces) == 0 {
		t.Errorf("got %+v", x)
	}
}

func TestIdleVolumeReplacesALostIndex(t *testing.T) {
	w := newWorld(t, 1)
	w.run(2)
	w.must(w.store.Delete(t.Context(), w.nodes[0].Location().IndexKey()))
	w.now = w.now.Add(6 * time.Hour)
	w.rounds(1)
	w.wantStored(0, 2)
}

func TestDeletedTopic(t *testing.T) {
	w := newWorld(t, 3)
	w.rounds(2)
	w.run(3)
	for _, n := range w.nodes {
		n.Create(name, "t2", 0) // a new topic of the same name
	}
	w.rounds(int(keepDeleted / interval))
	w.wantStored(0, 3)
	for _, n := range w.nodes {
		if p := w.index(n).Partitions; len(p) != 2 || p[0].Removed.IsZero() || !p[1].Removed.IsZero() {
			t.Errorf("got %+v", p)
		}
	}
	w.rounds(1)
	w.wantStored(0, 0)
}

func TestTieringOff(t *testing.T) {
	w := newWorld(t, 1)
	w.run(2)
	w.nodes[0].part().Off = true
	w.run(2)
	if x, s := w.index(w.nodes[0]), w.nodes[0].Status(); len(x.Partitions) != 0 || s.Age != 0 {
		t.Errorf("got %+v, %+v", x, s)
	}
}

func TestOnlyTheOwnerWrites(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	n.NotOwner = errors.New("not the owner")
	w.commit(10)
	if err := n.Round(t.Context()); !errors.Is(err, n.NotOwner) || len(w.store.Keys()) != 0 {
		t.Errorf("got %v and the keys %v", err, w.store.Keys())
	}
}

// A new volume under the name of a lost one, or a broker of a new cluster, keeps the earlier tails.
func TestEarlierTailsStay(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	w.run(2)
	before := w.store.Keys()
	n.ID.Cluster, n.Partitions = "c2", nil
	w.rounds(2 * int(backup.GracePeriod/interval))
	for _, key := range before {
		if !slices.Contains(w.store.Keys(), key) {
			t.Errorf("%s was deleted", key)
		}
	}
}

func TestDamagedIndexIsRebuilt(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	w.run(2)
	w.store.Corrupt(n.Location().IndexKey(), func(b []byte) []byte { return b[:len(b)-1] })
	w.restart(n, nil)
	w.rounds(1)
	w.wantStored(0, 2)
}

// The age counts by the backup's own clock, also while a round hangs, and Run catches up afterwards.
func TestAgeInAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		n := w.nodes[0]
		w.restart(n, func(o *backup.Options) { o.Now = nil })
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		w.commit(10)
		go n.Run(ctx)
		after := func(d time.Duration) backup.Status {
			time.Sleep(d)
			synctest.Wait()
			return n.Status()
		}
		if s := after(10 * time.Second); s.Age != 0 || s.LastRound.IsZero() {
			t.Fatalf("got %+v", s)
		}
		back := make(chan struct{})
		w.store.SetHook(func(context.Context, string, string) error { <-back; return nil })
		for i := range 100 {
			n.Change(func() { w.commit(10) })
			want := time.Duration(i+1) * interval
			if s := after(interval); s.Age > want || s.Age < want-15*time.Second || s.Oldest != name {
				close(back)
				t.Fatalf("after %v: %+v", want, s)
			}
		}
		close(back)
		if s := after(interval); s.Age != 0 {
			t.Errorf("after the outage: %+v", s)
		}
		w.wantStored(0, 101)
	})
}
