package catalog

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// cutShort uploads the first offsets of a segment, with the time index of the whole one.
func cutShort(l *catalogtest.Log, start, left, next uint64) *catalogtest.Log {
	index := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, 1), uint32(next-1-start))
	l.Store(start, left-1, l.Batches(start, left), map[string][]byte{bucket.TimeIndexSuffix: index})
	l.Contiguous = true
	return l
}

// Each case damages the log of v, whose disk is then lost, and returns the replica with the true log.
func TestDamagedSegments(t *testing.T) {
	type log = *catalogtest.Log
	garbage := bytes.Repeat([]byte("x"), 100)
	for name, tc := range map[string]struct {
		build func(g backedUp) log
		want  string
	}{
		"emptied": {func(g backedUp) log {
			return g.v.Log("t-0").Upload(0, 10).Emptied(10, 20).Upload(20, 30)
		}, "start 0: 0-9 20-29 [gap 10-19]"},
		"the first and the last are emptied": {func(g backedUp) log {
			return g.v.Log("t-0").Emptied(0, 10).Upload(10, 20).Emptied(20, 30)
		}, "start 0: 10-19 [gap 0-9] [gap 20-29]"},
		"emptied below the log start": {func(g backedUp) log {
			g.w.Log("t-0").Start = 10
			return g.v.Log("t-0").Emptied(0, 10).Upload(10, 20)
		}, "start 10: 10-19"},
		"emptied by the log cleaner": {func(g backedUp) log {
			l := g.v.Log("t-0").Upload(0, 10).Emptied(10, 20).Upload(20, 30)
			l.Compacted = true
			return l
		}, "start 0: 0-9 20-29"},
		"emptied, and in pieces": {func(g backedUp) log {
			return g.v.Log("t-0").Upload(0, 10).Emptied(10, 20).Upload(20, 30).Tail(10, 15, 20)
		}, "start 0: 0-9 [bad_object 10-19] +10-29"},
		"emptied, and partly in pieces": {func(g backedUp) log {
			return g.v.Log("t-0").Upload(0, 10).Emptied(10, 20).Upload(20, 30).Tail(10, 15)
		}, "start 0: 0-9 [gap 15-19] +10-14 +20-29"},
		"emptied, and claimed by the next piece": {func(g backedUp) log {
			l := g.v.Log("t-0").Upload(0, 10).Emptied(10, 20).Tail(20, 25)
			l.TailFrom = 10
			return l
		}, "start 0: 0-9 [gap 10-19] +20-24"},
		"emptied, and another replica rolls elsewhere": {func(g backedUp) log {
			g.v.Log("t-0").Upload(0, 10).Emptied(10, 20).Upload(20, 30)
			return g.w.Log("t-0").Upload(0, 15, 30)
		}, "start 0: 0-14 15-29 [bad_object 10-19]"},
		"cut short": {func(g backedUp) log {
			return cutShort(g.v.Log("t-0"), 0, 6, 10).Upload(10, 20)
		}, "start 0: 0-5 10-19 [gap 6-9]"},
		"cut short, and whole on another replica": {func(g backedUp) log {
			g.v.Log("t-0").Upload(0, 6).Upload(10, 20).Contiguous = true
			return g.w.Log("t-0").Upload(0, 10)
		}, "start 0: 0-9 10-19 [bad_object 6-9]"},
		"cut short, and in pieces": {func(g backedUp) log {
			l := g.v.Log("t-0").Upload(0, 6).Upload(10, 20).Tail(4, 10)
			l.Contiguous = true
			return l
		}, "start 0: 0-5 [bad_object 6-9] +6-19"},
		"restored with a gap, or compacted elsewhere": {func(g backedUp) log {
			return cutShort(g.v.Log("t-0"), 0, 6, 6).Upload(10, 20)
		}, "start 0: 0-5 10-19"},
		"unverified, and nothing better": {func(g backedUp) log {
			return g.v.Log("t-0").Unverified(0, 10, garbage).Upload(10, 20)
		}, "start 0: 0-9 10-19"},
		"unverified, and in pieces": {func(g backedUp) log {
			return g.v.Log("t-0").Unverified(0, 10, garbage).Upload(10, 20).Tail(0, 10)
		}, "start 0: [bad_object 0-9] +0-19"},
		"unverified, and partly in pieces": {func(g backedUp) log {
			return g.v.Log("t-0").Upload(0, 10).Unverified(10, 20, garbage).Tail(10, 15)
		}, "start 0: 0-9 [gap 15-19] +10-14"},
		"unverified, and another replica rolls elsewhere": {func(g backedUp) log {
			g.v.Log("t-0").Unverified(0, 10, garbage).Upload(10, 20, 30)
			return g.w.Log("t-0").Upload(0, 15, 20)
		}, "start 0: 0-14 15-19 20-29 [bad_object 0-9]"},
		"unverified, and in the history": {func(g backedUp) log {
			l := g.v.Log("t-0").Upload(0, 10, 20).RemoveManually(10, time.Minute)
			return l.Unverified(10, 20, garbage).Upload(20, 30)
		}, "start 0: 0-9 10-19 20-29"},
		"emptied, and in the history": {func(g backedUp) log {
			l := g.v.Log("t-0").Upload(0, 10, 20).RemoveManually(10, time.Minute)
			return l.Emptied(10, 20).Upload(20, 30)
		}, "start 0: 0-9 10-19 20-29"},
		"unverified in a compacted log": {func(g backedUp) log {
			g.v.Log("t-0").Unverified(0, 10, garbage).Upload(10, 20, 30).Compacted = true
			return g.w.Log("t-0").Upload(0, 10, 20, 30)
		}, "start 0: 0-9 10-19 20-29"},
		"unverified in a compacted log, and in pieces": {func(g backedUp) log {
			g.b.Metadata = map[string]string{bucket.CompactedKey: bucket.CompactedComplete}
			l := g.v.Log("t-0").Upload(0, 10).Unverified(10, 20, garbage).Upload(20, 30).Tail(10, 20)
			l.Compacted = true
			return l
		}, "start 0: 0-9 [bad_object 10-19] +10-29"},
		"unverified in a compacted log, and in pieces before the cleaner's output": {func(g backedUp) log {
			l := g.v.Log("t-0").Upload(0, 10).Unverified(10, 20, garbage)
			l.Compacted, l.Sparse = true, true
			return l.Upload(20, 30).Tail(10, 20)
		}, "start 0: 0-9 [bad_object 10-19] [gap 20-29] +10-19"},
		"unverified in a compacted log, and partly in pieces": {func(g backedUp) log {
			l := g.v.Log("t-0").Upload(0, 10).Unverified(10, 20, garbage).Tail(10, 15)
			l.Compacted = true
			return l
		}, "start 0: 0-9 [gap 15-19] +10-14"},
	} {
		t.Run(name, func(t *testing.T) {
			g := newBackedUp(t)
			truth := tc.build(g)
			g.publish()
			l := g.log()
			if got := tailSummary(l); got != tc.want {
				t.Fatalf("got %q, want %q; the findings are %v", got, tc.want, l.Findings())
			}
			g.wantTail(l, truth)
			for _, s := range l.Segments {
				if !s.Copies[0].verified() && name != "unverified, and nothing better" {
					t.Errorf("offsets %d to %d come from an unverified upload", s.Start, s.End)
				}
			}
			if len(l.Empty) > 0 && !l.Compacted {
				t.Errorf("a restore would create the empty segments %v", l.Empty)
			}
		})
	}
}

// The cleaner's output cannot follow a piece, so pieces must not displace it from a log that keeps its holes.
func TestKeepHolesKeepsTheCleanersOutput(t *testing.T) {
	for name, piecesEnd := range map[string]uint64{"in pieces": 20, "partly in pieces": 15} {
		t.Run(name, func(t *testing.T) {
			g := newBackedUp(t)
			l := g.v.Log("t-0").Upload(0, 10).Unverified(10, 20, bytes.Repeat([]byte("x"), 100))
			l.Compacted, l.Sparse = true, true
			l.Upload(20, 30, 40).Tail(10, piecesEnd)
			g.publish()

			const want = "start 0: 0-9 20-29 30-39 [gap 10-19]"
			if got := tailSummary(g.past(query{keepHoles: true})); got != want {
				t.Errorf("got %q, want %q", got, want)
			}

			// A reader that stops at its first gap needs the pieces, unless it begins after them.
			for _, keepHoles := range []bool{false, true} {
				q := ReadQuery{KeepHoles: keepHoles, StopsAtGap: true}
				if got := tailSummary(g.past(q.rules())); !strings.HasSuffix(got, fmt.Sprint("+10-", piecesEnd-1)) {
					t.Errorf("%+v: %q lacks the pieces", q, got)
				}
				q.From = 20
				for _, q.Seek.Offset = range []uint64{0, 20} {
					if got := tailSummary(g.past(q.rules())); !strings.Contains(got, " 20-29 30-39") {
						t.Errorf("%+v: %q lacks the cleaner's output", q, got)
					}
				}
			}
		})
	}
}

// A restored volume cannot rely on a private upload that its own history is going to delete.
func TestRestoreDownloadsFromItsHistory(t *testing.T) {
	g := newBackedUp(t)
	g.v.Private = true
	g.v.Log("t-0").Upload(0, 10, 20).RemoveManually(10, time.Minute).Emptied(10, 20).Upload(20, 30)
	g.publish()
	if got, want := summarize(g.log()), "start 0: 0-9 10-19<v 20-29"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
