package catalog

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// backedUp is a cluster of two lost volumes, whose partition t-0 is restored for v.
type backedUp struct {
	*testing.T
	b    *testBucket
	v, w *catalogtest.Replica
}

func newBackedUp(t *testing.T) backedUp {
	b := catalogtest.New(t)
	return backedUp{t, b, b.Replica("v", 1, dead), b.Replica("w", 2, dead)}
}

func (g backedUp) must(err error) {
	g.Helper()
	if err != nil {
		g.Fatal(err)
	}
}

// publish stores the manifests and then the backups. It returns v's packs.
func (g backedUp) publish() []string {
	g.v.PutManifests()
	g.w.PutManifests()
	g.w.Backup()
	_, packs := g.v.Backup()
	return packs
}

func (g backedUp) logIn(s *bucket.Bucket, prefix string) *Reader {
	g.Helper()
	c, err := Open(g.Context(), Options{Store: s, Prefix: prefix, SharePrefix: prefix})
	g.must(err)
	l, err := c.OpenLog(g.Context(), query{name: "t-0", volume: c.Volume("v"), tails: true})
	g.must(err)
	return l
}

func (g backedUp) log() *Reader { return g.logIn(bucket.Plain(g.b), catalogtest.Prefix) }

// wantTail checks that the tail has exactly the batches that truth has at its offsets.
func (g backedUp) wantTail(l *Reader, truth *catalogtest.Log) {
	g.Helper()
	var got, want bytes.Buffer
	g.must(l.ReadTail(g.Context(), &got))
	if l.Tail != nil {
		for _, s := range l.Tail.spans {
			want.Write(truth.Batches(s.from, s.next))
		}
	}
	if !bytes.Equal(got.Bytes(), want.Bytes()) {
		g.Errorf("the tail of %s has other batches than the log: %d bytes, want %d", tailSummary(l), got.Len(), want.Len())
	}
}

func tailSummary(l *Reader) string {
	text := summarize(l)
	if l.Tail != nil {
		for _, s := range l.Tail.spans {
			text += fmt.Sprintf(" +%d-%d", s.from, s.next-1)
		}
	}
	return text
}

// Each case returns the replica that has the true log.
func TestTails(t *testing.T) {
	type log = *catalogtest.Log
	for name, tc := range map[string]struct {
		build func(g backedUp) log
		want  string
	}{
		"pieces of two volumes overlap": {func(g backedUp) log {
			g.w.Log("t-0").Tail(13, 20, 22)
			return g.v.Log("t-0").Upload(0, 10).Tail(7, 12, 15)
		}, "start 0: 0-9 +10-21"},
		"the log starts inside a piece": {func(g backedUp) log {
			g.w.Log("t-0").Start = 4
			return g.v.Log("t-0").Tail(0, 8)
		}, "start 4: +4-7"},
		"all records are deleted": {func(g backedUp) log {
			g.w.Log("t-0").Start = 8
			return g.v.Log("t-0").Tail(0, 8)
		}, "start 8:"},
		"a diverged tail counts below the election": {func(g backedUp) log {
			g.v.Log("t-0").Tail(0, 10, 20)
			return g.w.Log("t-0", epoch{0, 0}, epoch{1, 6}).Tail(6, 8)
		}, "start 0: +0-7"},
		"another topic of the name": {func(g backedUp) log {
			g.w.Topic = otherTopic
			g.w.Log("t-0").Tail(0, 20)
			return g.v.Log("t-0").Tail(0, 5)
		}, "start 0: +0-4"},
		"a clone is no source": {func(g backedUp) log {
			g.w.Owner.CloneOf = g.v.Owner.Volume
			g.w.Claim(dead)
			g.w.Log("t-0", epoch{0, 0}, epoch{9, 2}).Tail(0, 20)
			return g.v.Log("t-0").Tail(0, 5)
		}, "start 0: +0-4"},
		"a piece has a segment that was not uploaded": {func(g backedUp) log {
			return g.v.Log("t-0").Upload(0, 10).Upload(20, 30).Tail(10, 20).Tail(30, 33)
		}, "start 0: 0-9 +10-32"},
		"pieces replace a part of a lost segment": {func(g backedUp) log {
			l := g.v.Log("t-0").Upload(0, 10, 20).Tail(10, 15)
			lose(g.T, g.b, l, 1)
			return l
		}, "start 0: 0-9 [gap 15-19] +10-14"},
		"pieces narrow a gap in the chain": {func(g backedUp) log {
			return g.v.Log("t-0").Upload(0, 10).Upload(20, 30).Tail(10, 15)
		}, "start 0: 0-9 [gap 15-19] +10-14 +20-29"},
		"pieces replace a lost segment": {func(g backedUp) log {
			l := g.v.Log("t-0").Upload(0, 10, 20).Tail(10, 25)
			lose(g.T, g.b, l, 1)
			return l
		}, "start 0: 0-9 +10-24"},
		"a gap between pieces": {func(g backedUp) log {
			return g.v.Log("t-0").Tail(0, 5).Tail(8, 9)
		}, "start 0: [gap 5-7] +0-4 +8-8"},
		"a running replica has the rest": {func(g backedUp) log {
			g.w.Claim(running)
			g.w.Log("t-0")
			return g.v.Log("t-0").Tail(0, 5).Tail(8, 9)
		}, "start 0: [pending 5-] +0-4"},
	} {
		t.Run(name, func(t *testing.T) {
			g := newBackedUp(t)
			truth := tc.build(g)
			g.publish()
			for _, l := range []*Reader{g.log(), g.logIn(bucket.Plain(g.b.CopyTo("a/copy")), "a/copy")} {
				// A copy has no trace of a deleted object's sidecar, so only losses are compared.
				l.findings = slices.DeleteFunc(l.findings, func(f Finding) bool { return f.Kind == BadObject })
				if got := tailSummary(l); got != tc.want {
					t.Errorf("\n got %s\nwant %s\n%v", got, tc.want, l.Findings())
				}
				g.wantTail(l, truth)
			}
		})
	}
}

// An index is newer than the manifests. It shows an election, a deletion and a new partition.
func TestIndexAfterTheManifests(t *testing.T) {
	g := newBackedUp(t)
	g.v.Log("t-0").Upload(0, 10, 20, 30)
	g.v.PutManifests()
	truth := g.w.Log("t-0", epoch{0, 12}, epoch{1, 20}).Tail(20, 24)
	truth.Start = 12
	g.w.Log("new-0").Tail(0, 3)
	g.w.Backup()
	g.must(g.b.Delete(t.Context(), "p/w/owner"))
	l := g.log()
	if got, want := tailSummary(l), "start 12: 10-19 +20-23"; got != want || l.Watermark != 24 {
		t.Errorf("got %s with the high watermark %d, want %s", got, l.Watermark, want)
	}
	if got := string(l.Kafka().Files()["leader-epoch-checkpoint"]); got != "0\n2\n0 12\n1 20\n" {
		t.Errorf("the leader epochs are %q", got)
	}
	g.wantTail(l, truth)
	topics, _, err := l.c.Topics(t.Context())
	if err != nil || len(topics) != 2 || topics[0].Name != "new" || topics[0].Cluster != catalogtest.Cluster {
		t.Errorf("the topics are %+v, %v", topics, err)
	}
}

// A new disk under the old name has its own index. The earlier one remains a source.
func TestIndexOfAnEarlierVolume(t *testing.T) {
	g := newBackedUp(t)
	truth := g.v.Log("t-0").Tail(5, 9)
	g.w.Log("t-0").Tail(0, 5)
	g.publish()
	g.w.Owner.Volume, g.w.Logs = strings.Repeat("e", 32), nil
	g.w.Claim(dead)
	g.publish()
	l := g.log()
	if got, want := tailSummary(l), "start 0: +0-8"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	g.wantTail(l, truth)
}

func TestDamagedPack(t *testing.T) {
	for name, damage := range map[string]func(g backedUp, key string){
		"missing":  func(g backedUp, key string) { g.must(g.b.Delete(g.Context(), key)) },
		"archived": func(g backedUp, key string) { g.b.Archive(key, true) },
		"flipped":  func(g backedUp, key string) { g.b.Corrupt(key, func(b []byte) []byte { b[19] ^= 1; return b }) },
		"short":    func(g backedUp, key string) { g.b.Corrupt(key, func(b []byte) []byte { return b[:30] }) },
	} {
		for spare, want := range map[uint64]string{
			9: "start 0: [bad_object 4-8] +0-11",
			7: "start 0: [gap 7-8] +0-6 +9-11",
		} {
			t.Run(fmt.Sprint(name, spare), func(t *testing.T) {
				g := newBackedUp(t)
				truth := g.v.Log("t-0").Tail(0, 4, 9, 12)
				g.w.Log("t-0").Tail(3, 6, spare)
				damage(g, g.publish()[1])
				l := g.log()
				if err := l.ReadTail(t.Context(), &bytes.Buffer{}); errors.Is(err, ErrUnusable) && l.CanRetry(err) {
					l, err = l.Retry(t.Context())
					g.must(err)
				}
				g.wantTail(l, truth)
				if got := tailSummary(l); got != want {
					t.Errorf("got %s, want %s", got, want)
				}
				l.TruncateAtGap()
				if spare == 7 && l.End() != 7 {
					t.Errorf("after the cut: %s", tailSummary(l))
				}
				g.wantTail(l, truth)
			})
		}
	}
}

func TestDamagedIndex(t *testing.T) {
	g := newBackedUp(t)
	g.v.Log("t-0").Upload(0, 10).Tail(10, 12)
	g.v.PutManifests()
	index, _ := g.v.Backup()
	g.b.Corrupt(index, func(b []byte) []byte { b[20] ^= 1; return b })
	if got, want := tailSummary(g.log()), "start 0: 0-9 [bad_object 0-]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// A running volume deletes packs after a merge, and after the upload of their segment.
func TestPacksAreReplacedDuringTheRead(t *testing.T) {
	g := newBackedUp(t)
	g.v.Private = true
	truth := g.v.Log("t-0").Upload(0, 10).Tail(10, 15, 20, 22, 24)
	packs := g.publish()
	l := g.log()
	truth.Pieces = nil
	truth.Upload(10, 20).Tail(20, 30)
	g.publish()
	g.must(g.b.Delete(t.Context(), packs...))
	g.wantTail(l, truth)
	if got, want := tailSummary(l), "start 0: 0-9 +10-23"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestOpenTransactionInTheTail(t *testing.T) {
	g := newBackedUp(t)
	l := g.v.Log("t-0").Upload(0, 10)
	open := l.Batches(10, 11)
	open[22] |= 0x10                     // transactional
	copy(open[43:], make([]byte, 8+2+4)) // producer 0
	segmenttest.KafkaSeal(open)
	l.Pieces = [][]byte{open}
	l.Tail(11, 13)
	g.publish()
	log := g.log()
	g.must(log.Transactions.FindOpen(t.Context()))
	if got, want := tailSummary(log), "start 0: 0-9 [open_transaction 10-12] +10-12"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// A piece that overlaps the chain in the middle of a batch is of another lineage.
func TestPiecesJoinOnlyAtBatchBoundaries(t *testing.T) {
	g := newBackedUp(t)
	batch := segmenttest.KafkaBatch(9, segmenttest.Time(9), [][]byte{{1}, {2}, {3}})
	g.v.Log("t-0").Upload(0, 10).Pieces = [][]byte{batch}
	g.publish()
	var got bytes.Buffer
	if err := g.log().ReadTail(t.Context(), &got); !errors.Is(err, ErrUnusable) || got.Len() > 0 {
		t.Errorf("read %d bytes: %v", got.Len(), err)
	}
}

// Random overlapping pieces give every offset once, with the fewest possible requests.
func TestRandomPieces(t *testing.T) {
	for seed := range uint64(60) {
		g, random := newBackedUp(t), rand.New(rand.NewPCG(seed, 0))
		const end = 60
		sealed := 1 + random.Uint64N(20)
		logs := []*catalogtest.Log{g.v.Log("t-0").Upload(0, sealed), g.w.Log("t-0")}
		var furthest [end + 1]uint64 // the end of the piece that reaches furthest from each offset
		for _, l := range logs {
			for from := random.Uint64N(10); from < end; {
				next := min(end, from+1+random.Uint64N(12))
				if random.IntN(8) > 0 {
					l.Tail(from, next)
					for offset := from; offset < next; offset++ {
						furthest[offset] = max(furthest[offset], next)
					}
				}
				from = next
			}
		}
		g.publish()
		want, requests := sealed, 0
		for ; furthest[want] > 0; want = furthest[want] {
			requests++
		}
		l := g.log()
		l.TruncateAtGap()
		if l.End() != want {
			t.Fatalf("seed %d: got %s, want the end %d", seed, tailSummary(l), want)
		}
		before := g.b.Count("get")
		g.wantTail(l, logs[0])
		if g.b.Count("get")-before != requests {
			t.Errorf("seed %d: %d GETs, want %d", seed, g.b.Count("get")-before, requests)
		}
	}
}
