package backup_test

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/upload/backup"
	"github.com/tierfs/tierfs/upload/backup/backuptest"
)

// erasureSlack is what the deadline adds to the longest period.
const erasureSlack = 2 * time.Hour

// mixedVolume has topics with different histories, whose pieces share their packs.
type mixedVolume struct {
	*backuptest.Volume
	w       *world
	periods map[string]time.Duration // by topic
	step    time.Duration            // the backup's interval
	records map[string]*markedRecord // by value

	written  int64 // bytes of packs
	outdated bool  // see [Log.Outdated]
}

type markedRecord struct {
	partition string
	offset    uint64
	uploaded  bool
	removed   time.Time // when its segment was dropped
	period    time.Duration
	deadline  time.Time
}

func newMixedVolume(t *testing.T, step time.Duration, periods map[string]time.Duration) *mixedVolume {
	w := newWorld(t, 1)
	v := &mixedVolume{Volume: w.nodes[0].Volume, w: w, periods: periods, step: step, records: map[string]*markedRecord{}}
	clear(v.Partitions)
	for topic := range periods {
		v.Create(topic+"-0", topic, 0)
	}
	v.restart()
	return v
}

func (v *mixedVolume) restart() {
	v.w.restart(v.w.nodes[0], func(o *backup.Options) {
		o.Volume = v
		o.Store = bucket.Plain(packCounter{o.Store, &v.written})
		o.Interval = v.step
		o.KeepDeleted = 3 * time.Hour
		o.History = func(topic string) time.Duration { return v.periods[topic] }
	})
}

// packCounter adds up the sizes of the packs that are written.
type packCounter struct {
	objstore.Store
	written *int64
}

func (m packCounter) Put(ctx context.Context, key string, body objstore.Body, o objstore.PutOptions) (objstore.PutResult, error) {
	if _, _, isPack := tail.ParsePackKey(key); isPack {
		atomic.AddInt64(m.written, body.Size)
	}
	return m.Store.Put(ctx, key, body, o)
}

func (v *mixedVolume) Logs() ([]backup.Log, error) {
	logs, err := v.Volume.Logs()
	for i, l := range logs {
		logs[i].First = l.Start
		logs[i].Outdated = v.outdated
		logs[i].KeepsHistory = v.periods[catalog.TopicOf(l.Name)] > 0
	}
	return logs, err
}

func (v *mixedVolume) produce(name string) {
	p := v.Partitions[name]
	value := fmt.Sprintf("<<%d>>", len(v.records))
	v.records[value] = &markedRecord{partition: name, offset: p.End}
	p.Append(newBatch(p.End, 0, append(make([]byte, 200), value...)))
	p.Watermark = p.End
}

func (v *mixedVolume) upload(name string) {
	p := v.Partitions[name]
	p.Roll()
	p.Uploaded = p.End
	for _, r := range v.records {
		r.uploaded = r.uploaded || (r.partition == name && r.removed.IsZero())
	}
}

// remove notes that Kafka has dropped all segments of a partition. The records stay for period.
func (v *mixedVolume) remove(name string, period time.Duration) {
	longest := max(period, v.periods[catalog.TopicOf(name)])
	for _, r := range v.records {
		if r.partition == name && r.removed.IsZero() {
			r.removed, r.period, r.deadline = v.w.now, period, v.w.now.Add(longest+erasureSlack)
		}
	}
}

func (v *mixedVolume) disturb(random *rand.Rand, name string, mayDelete bool) {
	p := v.Partitions[name]
	switch n := random.IntN(400); {
	case name == "quiet-0": // its pieces keep every pack in use
	case n < 8:
		v.upload(name)
	case n < 16:
		p.Roll()
		p.Segments, p.Start = p.Segments[len(p.Segments)-1:], p.End
		v.remove(name, v.periods[catalog.TopicOf(name)])
	case n < 18 && mayDelete && name != "none-0":
		delete(v.Partitions, name)
		v.remove(name, 3*time.Hour)
	}
}

// erasedBefore returns the time that an index claims for a topic.
func erasedBefore(x *tail.Index, topic string) time.Time {
	times := []time.Time{x.Written}
	if _, unknown := x.Erasure.Topics[tail.AnyTopic]; unknown {
		return time.Time{}
	}
	if since, has := x.Erasure.Topics[topic]; has {
		times = append(times, since)
	}
	for _, p := range x.Entries() {
		if catalog.TopicOf(p.Name) == topic && len(p.Pieces) > 0 && !p.InLog.IsZero() {
			times = append(times, p.InLog)
		}
	}
	return slices.MinFunc(times, time.Time.Compare)
}

// check searches the bytes of all packs, and of the current pieces.
func (v *mixedVolume) check(marker *regexp.Regexp) {
	w := v.w
	x := w.index(w.nodes[0])
	claims := map[string]time.Time{}
	for topic := range v.periods {
		claims[topic] = erasedBefore(x, topic)
	}
	for _, key := range w.packs() {
		data, _ := w.store.Bytes(key)
		for _, value := range marker.FindAll(data, -1) {
			r := v.records[string(value)]
			if r.removed.IsZero() {
				continue
			}
			if w.now.After(r.deadline) {
				w.Fatalf("at %v, %s still has %+v", w.now, key, r)
			}
			if claim := claims[catalog.TopicOf(r.partition)]; r.removed.Before(claim) {
				w.Fatalf("the index claims the erasure before %v, and %s has %+v", claim, key, r)
			}
		}
	}

	readable := map[string]bool{}
	for _, p := range x.Entries() {
		for _, b := range w.batches(w.nodes[0], p) {
			readable[string(marker.Find(b))] = true
		}
	}
	for value, r := range v.records {
		if isNeeded := !r.uploaded && (r.removed.IsZero() || w.now.Sub(r.removed) < r.period); isNeeded && !readable[value] {
			w.Fatalf("at %v, no piece has %+v", w.now, r)
		}
	}
}

// Removed records leave the store by their deadline and not before their period has ended, whatever shares their
// packs and however often the daemon restarts. The index never claims an erasure that has not happened, and a copy
// of the bucket that gets an index late still finds its packs.
func TestErasureDeadline(t *testing.T) {
	const step = 3 * time.Minute
	marker := regexp.MustCompile(`<<\d+>>`)
	for seed := range uint64(scale(4, 60)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 1))
			v := newMixedVolume(t, step, map[string]time.Duration{"none": 0, "short": time.Hour, "long": 4 * time.Hour, "quiet": 24 * time.Hour})
			w := v.w
			restartEvery := []int{1000, 13, 6, 3}[seed%4]
			var recent []*tail.Index
			for round := range 200 {
				for _, name := range slices.Sorted(maps.Keys(v.Partitions)) {
					v.disturb(random, name, restartEvery > 5) // a removed replica needs five rounds of one daemon
					if v.Partitions[name] != nil && round < 100 && random.IntN(3) > 0 {
						v.produce(name)
					}
				}
				// A restart forgets which topics a pack has, so the claim catches up only when the restarts end.
				restarts := round < 170
				if restarts && round%restartEvery == restartEvery-1 {
					v.restart()
				}
				w.now = w.now.Add(step)
				if restarts && round > 0 && random.IntN(40) == 0 {
					v.crashBeforeIndex()
				}
				w.must(w.nodes[0].Round(t.Context()))

				recent = append(recent[max(0, len(recent)-int(tail.ReplicationLag/step)):], w.index(w.nodes[0]))
				for _, p := range recent[0].Entries() {
					w.batches(w.nodes[0], p)
				}
				if round%4 == 0 {
					v.check(marker)
				}
			}
			if x := w.index(w.nodes[0]); w.now.Sub(erasedBefore(x, "none")) > erasureSlack {
				t.Errorf("at %v, the index claims only %+v", w.now, x.Erasure)
			}
		})
	}
}

// crashBeforeIndex leaves a pack that no index names.
func (v *mixedVolume) crashBeforeIndex() {
	n := v.w.nodes[0]
	v.w.store.SetHook(func(_ context.Context, op, key string) error {
		if op == "put" && key == n.Location().IndexKey() {
			return errDown
		}
		return nil
	})
	_ = n.Round(v.w.Context()) // it succeeds if the index has not changed
	v.w.store.SetHook(nil)
	v.restart()
}

// The piece that leaves a pack with removed records needs three new packs, of which only the first is stored.
func TestFailedEvacuationKeepsThePiece(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		n := w.nodes[0]
		for range 3 {
			w.commit(10)
		}
		other := n.Create("other-0", "t2", 0)
		other.Append(newBatch(0, 0, nil))
		other.Watermark = other.End
		w.rounds(1)

		w.restart(n, packPerBatch)
		other.Roll()
		other.Segments, other.Start = other.Segments[1:], other.End
		w.rounds(1)
		w.now = w.now.Add(time.Hour)
		w.failPacks(n, &packOrder{}, false, 1, 2)
		delete(n.Partitions, name) // so that no round can fill a hole
		w.rounds(1)
		w.wantStored(0, 3)
	})
}

// A manifest that names the cleaner's input keeps those records readable.
func TestOutdatedManifestHoldsErasureBack(t *testing.T) {
	v := newMixedVolume(t, interval, map[string]time.Duration{"orders": 0})
	w := v.w
	v.produce("orders-0")
	w.rounds(2)
	since := w.now

	for _, v.outdated = range []bool{true, false} {
		w.rounds(30)
		inLog := w.index(w.nodes[0]).Partitions[0].InLog
		if inLog.IsZero() == v.outdated || inLog.After(since) {
			t.Errorf("with outdated = %t since %v, the index has %v", v.outdated, since, inLog)
		}
	}
}

// A shorter history applies to the packs that were written before, also those of 0.9.0, which knew no residue.
func TestErasureOfEarlierResidue(t *testing.T) {
	for _, legacy := range []bool{false, true} {
		v := newMixedVolume(t, interval, map[string]time.Duration{"orders": 24 * time.Hour, "quiet": 24 * time.Hour})
		w, n := v.w, v.w.nodes[0]
		v.produce("orders-0")
		v.produce("quiet-0")
		w.rounds(1)
		v.upload("orders-0")
		w.rounds(30)
		if legacy {
			x := w.index(n)
			x.Erasure = nil
			w.must(n.Location().WriteIndex(t.Context(), bucket.Plain(w.store), x))
			v.restart()
		} else {
			v.periods["orders"] = 0
		}

		crc := w.index(n).Partitions[1].LastCRC
		delete(v.Partitions, "quiet-0") // so its piece has to come from the store
		w.rounds(int(erasureSlack/interval) - 30)
		packs := w.packs()
		data, _ := w.store.Bytes(packs[0])
		if len(packs) != 1 || bytes.Contains(data, []byte("<<0>>")) || !bytes.Contains(data, []byte("<<1>>")) {
			t.Errorf("legacy %v: the store has %q, and the first is %q", legacy, packs, data)
		}
		if x := w.index(n); len(x.Erasure.Topics) > 0 || x.Partitions[1].LastCRC != crc {
			t.Errorf("legacy %v: the index has %+v and %+v", legacy, x.Erasure, x.Partitions)
		}
	}
}

// In a busy cluster, each partition rolls a segment every 100 minutes, and its pieces are too large for a merge. The
// long interval has the same effect here.
func TestCostOfErasure(t *testing.T) {
	const partitions, roundsPerSegment = 39, 39
	measure := func(shortest time.Duration) (bytesPerByte, puts float64) {
		periods := map[string]time.Duration{}
		for i := range partitions {
			periods[fmt.Sprint("t", i)] = 24 * time.Hour
		}
		v := newMixedVolume(t, 100*time.Minute/roundsPerSegment, periods)
		var produced int64
		for round := range 4 * roundsPerSegment {
			if round == 2*roundsPerSegment {
				produced, v.written, puts = 0, 0, -float64(v.w.store.Count("put"))
			}
			for i := range partitions {
				if i%4 == 0 {
					periods[fmt.Sprint("t", i)] = shortest
				}
				name := fmt.Sprint("t", i, "-0")
				if round%roundsPerSegment == i {
					v.upload(name)
				}
				before := len(v.Partitions[name].Active().Data)
				v.produce(name)
				produced += int64(len(v.Partitions[name].Active().Data)-before) + tail.TrailerSize
			}
			clear(v.records)
			v.w.now = v.w.now.Add(v.step)
			v.w.must(v.w.nodes[0].Round(t.Context()))
		}
		return float64(v.written) / float64(produced), (puts + float64(v.w.store.Count("put"))) / (2 * roundsPerSegment)
	}

	for shortest, limit := range map[time.Duration]struct{ bytes, puts float64 }{24 * time.Hour: {1.15, 3}, 0: {2.3, 5}} {
		bytesPerByte, puts := measure(shortest)
		t.Logf("a quarter of the topics has a history of %v: each byte is in %.2f packs, and a round takes %.1f PUTs", shortest, bytesPerByte, puts)
		if bytesPerByte > limit.bytes || puts > limit.puts {
			t.Errorf("the limits are %+v", limit)
		}
	}
}

// A drained broker has thousands of replicas whose pieces only the store has, and each GET takes 30 ms.
func TestEvacuationOfManyRemovedReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const replicas = 3000
		v := newMixedVolume(t, time.Minute, map[string]time.Duration{"none": 0, "long": 24 * time.Hour})
		w, n := v.w, v.w.nodes[0]
		for i := 1; i < replicas; i++ {
			v.Create(fmt.Sprint("long-", i), "long", 0)
		}
		for name := range v.Partitions {
			v.produce(name)
		}
		w.rounds(1)
		first := w.index(n).Packs

		maps.DeleteFunc(v.Partitions, func(name string, _ *backuptest.Partition) bool { return name != "none-0" })
		erased := v.Partitions["none-0"]
		erased.Roll()
		erased.Segments, erased.Start = erased.Segments[1:], erased.End
		w.rounds(6)

		w.store.SetHook(func(context.Context, string, string) error {
			time.Sleep(30 * time.Millisecond)
			return nil
		})
		w.now = w.now.Add(time.Hour)
		w.rounds(2) // the second one stores the index
		moved := 0
		for _, p := range w.index(n).Partitions {
			if len(p.Pieces) > 0 && first[p.Pieces[0].Pack] == 0 {
				moved++
			}
		}
		if moved != replicas {
			t.Errorf("one round has moved %d of %d pieces", moved, replicas)
		}
	})
}
