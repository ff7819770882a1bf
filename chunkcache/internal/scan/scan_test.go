package scan

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

const mib = 1 << 20

// after returns a time, so that the tests need no clock.
func after(d time.Duration) time.Time { return time.Unix(1e9, 0).Add(d) }

// steadyLink is a wide link on which each GET takes the same time.
type steadyLink time.Duration

func (l steadyLink) ChunksPerFetch(perChunk time.Duration) float64 {
	return float64(l) / float64(perChunk)
}

func (steadyLink) ChunksInFlight() int64 { return 100 }

// policyRun is a policy with Kafka's sizes, and objects of 1 GiB.
type policyRun struct {
	*Policy
	table   *fetch.Table
	objects [256]Streams
	elapsed time.Duration
}

func newPolicyRun(t *testing.T) *policyRun {
	plain, err := fetch.NewTable(nil, 1<<30, 8*mib)
	if err != nil {
		t.Fatal(err)
	}
	return &policyRun{table: plain, Policy: NewPolicy(Settings{
		ChunkSize: 8 * mib, HeaderRead: 16 << 10, FirstFetch: 2 * mib, FirstAnswer: mib, ReadaheadMax: 32,
		LingerTime: LingerTime, Memory: 512 * mib, AheadMemory: 384 * mib, DiskBudget: 4 << 30,
	}, steadyLink(128*time.Millisecond))}
}

// read reads a range of an object in steps of 256 KiB, and returns the reader's stream.
func (p *policyRun) read(object int, r fetch.Span, perChunk time.Duration) (s *Stream) {
	for off := r.Lo; off < r.Hi; off += mib / 4 {
		p.elapsed += perChunk / 32
		event := Read{Object: fetch.Hash{1, byte(object)}, Size: 1 << 30, Streams: &p.objects[object], Off: off, N: mib / 4}
		s = p.Advance(event, after(p.elapsed)).Stream
	}
	return s
}

func TestPolicyPlansMisses(t *testing.T) {
	const at, page = 100 * mib, 4096
	next := func(n int64) fetch.Span { return fetch.Span{Lo: at, Hi: at + n} }
	for name, c := range map[string]struct {
		miss Miss
		want MissPlan
	}{
		"a header":             {Miss{N: page}, MissPlan{First: next(2 * mib), Fill: next(page)}},
		"more than a header":   {Miss{N: 5 * page}, MissPlan{First: next(SmallFetch), Fill: next(5 * page)}},
		"more than a chunk":    {Miss{N: 9 * mib}, MissPlan{First: next(8 * mib), Fill: next(8 * mib)}},
		"before cached data":   {Miss{N: page, Gap: next(mib)}, MissPlan{First: next(mib), Fill: next(page)}},
		"a lookup":             {Miss{N: page, IsLookup: true}, MissPlan{next(SmallFetch), fetch.Span{Lo: at + SmallFetch, Hi: at + 2*mib}, next(page)}},
		"the third at random":  {Miss{N: 1, RandomAccess: true, RangesInChunk: 2}, MissPlan{First: next(page)}},
		"the fourth at random": {Miss{N: 1, RandomAccess: true, RangesInChunk: 3}, MissPlan{First: next(2 * mib), Fill: next(1)}},
		"after cached data":    {Miss{N: 1, RandomAccess: true, Gap: next(9 * mib)}, MissPlan{First: next(2 * mib), Fill: next(1)}},
		"large, at random":     {Miss{N: mib, RandomAccess: true, RangesInChunk: 7}, MissPlan{First: next(mib)}},
		"large, in order":      {Miss{N: mib, RandomAccess: true, ReadInOrder: true}, MissPlan{First: next(mib), Fill: next(mib)}},
	} {
		p, m := newPolicyRun(t), c.miss
		m.Off, m.Pos = at, at
		if m.Gap.IsEmpty() {
			m.Gap = fetch.Span{Lo: 0, Hi: 1 << 30}
		}
		if got := p.PlanMiss(m, p.table, after(0)); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestPolicyWindow(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		read          fetch.Span
		perChunk      time.Duration
		until, beyond int64 // the end of the read-ahead in this object and the next, in MiB
	}{
		"within the first fetch": {fetch.Span{Lo: 0, Hi: 7 * mib / 4}, ms, 0, 0},
		"a seek":                 {fetch.Span{Lo: 0, Hi: 2 * mib}, ms, 16, 0},
		"a slow reader":          {fetch.Span{Lo: 0, Hi: 80 * mib}, time.Second, 88 + 2*8, 0},
		"four chunks in a GET":   {fetch.Span{Lo: 0, Hi: 80 * mib}, 32 * ms, 88 + 5*8, 0},
		"a fast reader at first": {fetch.Span{Lo: 0, Hi: 16 * mib}, ms, 24 + 4*8, 0},
		"a fast reader later":    {fetch.Span{Lo: 0, Hi: 80 * mib}, ms, 88 + 32*8, 0},
		"at the end":             {fetch.Span{Lo: 1000 * mib, Hi: 1020 * mib}, time.Second, 1024, 16},
	} {
		p := newPolicyRun(t)
		s := p.read(0, c.read, c.perChunk)
		var within fetch.Span
		var beyond int64
		if s.Scan != nil {
			within, beyond = p.ExtendWindow(s, 1<<30, true)
			if again, more := p.ExtendWindow(s, 1<<30, true); !again.IsEmpty() || more > 0 {
				t.Errorf("%s: the window is requested twice", name)
			}
		}
		if within.Hi != c.until*mib || beyond != c.beyond*mib {
			t.Errorf("%s: got %d and %d MiB, want %d and %d", name, within.Hi/mib, beyond/mib, c.until, c.beyond)
		}
	}
}

func TestPolicyDividesMemory(t *testing.T) {
	for _, c := range []struct {
		readers int
		reach   int64
		gets    []fetch.Span // for a read-ahead from 4 to 9 MiB
	}{
		{13, 0, []fetch.Span{{Lo: 4, Hi: 8}}},
		{16, 8 * mib, []fetch.Span{{Lo: 4, Hi: 9}}},
		{64, 2 * mib, []fetch.Span{{Lo: 4, Hi: 6}, {Lo: 6, Hi: 9}}},
		{200, mib, []fetch.Span{{Lo: 4, Hi: 5}, {Lo: 5, Hi: 6}, {Lo: 6, Hi: 7}, {Lo: 7, Hi: 8}, {Lo: 8, Hi: 9}}},
	} {
		p := newPolicyRun(t)
		var sc *Scan
		for i := range c.readers {
			sc = p.read(i, fetch.Span{Lo: 0, Hi: 4 * mib}, time.Millisecond).Scan
		}

		var gets []fetch.Span
		for _, g := range p.SplitAhead(sc, p.table, p.AheadSpans(sc, p.table, fetch.Span{Lo: 4 * mib, Hi: 9 * mib})) {
			gets = append(gets, fetch.Span{Lo: g.Lo / mib, Hi: g.Hi / mib})
		}
		if sc.reach != c.reach || !slices.Equal(gets, c.gets) {
			t.Errorf("%+v: the reach is %d, and the GETs are %v", c, sc.reach, gets)
		}

		p.Refresh(0, after(p.elapsed+maxPause))
		if n := p.ReaderCount(); n > 0 {
			t.Errorf("%d of %d stopped readers remain", n, c.readers)
		}
	}
}

func TestPolicyBypass(t *testing.T) {
	for name, c := range map[string]struct {
		written, budget                    int64
		keepScans, followed, again, shared bool
		want                               bool
	}{
		"short":                     {written: longScan - 1},
		"long":                      {written: longScan, want: true},
		"long, but kept":            {written: longScan, keepScans: true},
		"long, but followed":        {written: longScan, followed: true},
		"long, but scanned again":   {written: longScan, again: true},
		"long, but read by another": {written: longScan, shared: true},
		"a quarter of the cache":    {budget: 320 * mib},
		"more than a quarter":       {budget: 319 * mib, keepScans: true, again: true, want: true},
	} {
		p := newPolicyRun(t)
		p.KeepScans = c.keepScans
		if c.budget > 0 {
			p.DiskBudget = c.budget
		}
		d := Demand{Scan: p.read(0, fetch.Span{Lo: 0, Hi: 80 * mib}, time.Millisecond).Scan, again: c.again}
		if c.followed {
			p.read(0, fetch.Span{Lo: 0, Hi: 4 * mib}, time.Millisecond)
		}
		if c.shared {
			d.NoteReader(nil, fetch.Ahead)
		}

		p.CountScanWrite(c.written, after(p.elapsed))
		if d.Bypasses() != c.want {
			t.Errorf("%s: got %v", name, !c.want)
		}
	}
}

func TestPolicyLingering(t *testing.T) {
	cached, bypassing := &Scan{lastRead: after(0)}, &Scan{lastRead: after(0), bypass: true, read: 100}
	for name, c := range map[string]struct {
		demand     Demand
		class      fetch.Class
		isConsumed bool
		want       time.Duration
	}{
		"unread":            {Demand{Scan: cached}, fetch.Ahead, false, LingerTime},
		"consumed":          {Demand{Scan: cached}, fetch.Ahead, true, 0},
		"wanted by another": {Demand{Scan: bypassing, Keep: true}, fetch.Ahead, false, 0},
		"in the trail":      {Demand{Scan: bypassing, trailEnd: 101}, fetch.Ahead, true, scanTimeout},
		"behind the trail":  {Demand{Scan: bypassing, trailEnd: 100}, fetch.Ahead, true, 0},
		"a send":            {Demand{}, fetch.Sending, false, sendLingerTime},
	} {
		got := newPolicyRun(t).LingerDeadline(&c.demand, c.class, c.isConsumed, after(0)).Sub(after(0))
		if got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestBypassedIsBounded(t *testing.T) {
	b := Bypassed{}
	for i := range int64(2 * maxBypassedObjects) {
		b.Add(fetch.HashKey(fmt.Sprint(i)), fetch.Span{Lo: 0, Hi: 1})
		b.Add(fetch.HashKey("0"), fetch.Span{Lo: 2 * i, Hi: 2*i + 1})
	}
	if spans := len(b[fetch.HashKey("0")]); len(b) != maxBypassedObjects || spans > maxBypassedSpans {
		t.Errorf("%d objects, %d spans", len(b), spans)
	}
}
