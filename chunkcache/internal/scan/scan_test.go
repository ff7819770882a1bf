package chunkcache

import (
	"slices"
	"testing"
	"time"
)

// steadyLink is a wide link on which each GET takes the same time.
type steadyLink time.Duration

func (l steadyLink) chunksPerFetch(perChunk time.Duration) float64 {
	return float64(l) / float64(perChunk)
}

func (steadyLink) chunksInFlight() int64 { return 100 }

// policyRun is a policy with Kafka's sizes, and objects of 1 GiB.
type policyRun struct {
	*scanPolicy
	table   *table
	objects [256]streams
	elapsed time.Duration
}

func newPolicyRun(t *testing.T) *policyRun {
	plain, err := newTable(hash{}, nil, 1<<30, 8*mib)
	if err != nil {
		t.Fatal(err)
	}
	return &policyRun{table: plain, scanPolicy: newScanPolicy(scanSettings{
		chunkSize: 8 * mib, headerRead: 16 << 10, firstFetch: 2 * mib, firstAnswer: mib, readaheadMax: 32,
		lingerTime: lingerTime, memory: 512 * mib, aheadMemory: 384 * mib, diskBudget: 4 << 30,
	}, steadyLink(128*time.Millisecond))}
}

// read reads a range of an object in steps of 256 KiB, and returns the reader's stream.
func (p *policyRun) read(object int, r span, perChunk time.Duration) (s *stream) {
	for off := r.lo; off < r.hi; off += mib / 4 {
		p.elapsed += perChunk / 32
		event := readEvent{object: hash{1, byte(object)}, size: 1 << 30, streams: &p.objects[object], off: off, n: mib / 4}
		s = p.advance(event, after(p.elapsed)).stream
	}
	return s
}

func TestPolicyPlansMisses(t *testing.T) {
	const at, page = 100 * mib, 4096
	next := func(n int64) span { return span{at, at + n} }
	for name, c := range map[string]struct {
		miss miss
		want missPlan
	}{
		"a header":             {miss{n: page}, missPlan{first: next(2 * mib), fill: next(page)}},
		"more than a header":   {miss{n: 5 * page}, missPlan{first: next(smallFetch), fill: next(5 * page)}},
		"more than a chunk":    {miss{n: 9 * mib}, missPlan{first: next(8 * mib), fill: next(8 * mib)}},
		"before cached data":   {miss{n: page, gap: next(mib)}, missPlan{first: next(mib), fill: next(page)}},
		"a lookup":             {miss{n: page, isLookup: true}, missPlan{next(smallFetch), span{at + smallFetch, at + 2*mib}, next(page)}},
		"the third at random":  {miss{n: 1, randomAccess: true, rangesInChunk: 2}, missPlan{first: next(page)}},
		"the fourth at random": {miss{n: 1, randomAccess: true, rangesInChunk: 3}, missPlan{first: next(2 * mib), fill: next(1)}},
		"after cached data":    {miss{n: 1, randomAccess: true, gap: next(9 * mib)}, missPlan{first: next(2 * mib), fill: next(1)}},
		"large, at random":     {miss{n: mib, randomAccess: true, rangesInChunk: 7}, missPlan{first: next(mib)}},
		"large, in order":      {miss{n: mib, randomAccess: true, readInOrder: true}, missPlan{first: next(mib), fill: next(mib)}},
	} {
		p, m := newPolicyRun(t), c.miss
		m.off, m.pos = at, at
		if m.gap.isEmpty() {
			m.gap = span{0, 1 << 30}
		}
		if got := p.planMiss(m, p.table, after(0)); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestPolicyWindow(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		read          span
		perChunk      time.Duration
		until, beyond int64 // the end of the read-ahead in this object and the next, in MiB
	}{
		"within the first fetch": {span{0, 7 * mib / 4}, ms, 0, 0},
		"a seek":                 {span{0, 2 * mib}, ms, 16, 0},
		"a slow reader":          {span{0, 80 * mib}, time.Second, 88 + 2*8, 0},
		"four chunks in a GET":   {span{0, 80 * mib}, 32 * ms, 88 + 5*8, 0},
		"a fast reader at first": {span{0, 16 * mib}, ms, 24 + 4*8, 0},
		"a fast reader later":    {span{0, 80 * mib}, ms, 88 + 32*8, 0},
		"at the end":             {span{1000 * mib, 1020 * mib}, time.Second, 1024, 16},
	} {
		p := newPolicyRun(t)
		s := p.read(0, c.read, c.perChunk)
		var within span
		var beyond int64
		if s.scan != nil {
			within, beyond = p.extendWindow(s, 1<<30, true)
			if again, more := p.extendWindow(s, 1<<30, true); !again.isEmpty() || more > 0 {
				t.Errorf("%s: the window is requested twice", name)
			}
		}
		if within.hi != c.until*mib || beyond != c.beyond*mib {
			t.Errorf("%s: got %d and %d MiB, want %d and %d", name, within.hi/mib, beyond/mib, c.until, c.beyond)
		}
	}
}

func TestPolicyDividesMemory(t *testing.T) {
	for _, c := range []struct {
		readers int
		reach   int64
		gets    []span // for a read-ahead from 4 to 9 MiB
	}{
		{13, 0, []span{{4, 8}}},
		{16, 8 * mib, []span{{4, 9}}},
		{64, 2 * mib, []span{{4, 6}, {6, 9}}},
		{200, mib, []span{{4, 5}, {5, 6}, {6, 7}, {7, 8}, {8, 9}}},
	} {
		p := newPolicyRun(t)
		var sc *scan
		for i := range c.readers {
			sc = p.read(i, span{0, 4 * mib}, time.Millisecond).scan
		}

		var gets []span
		for _, g := range p.splitAhead(sc, p.table, p.aheadSpans(sc, p.table, span{4 * mib, 9 * mib})) {
			gets = append(gets, span{g.lo / mib, g.hi / mib})
		}
		if sc.reach != c.reach || !slices.Equal(gets, c.gets) {
			t.Errorf("%+v: the reach is %d, and the GETs are %v", c, sc.reach, gets)
		}

		p.refresh(0, after(p.elapsed+maxPause))
		if n := p.readerCount(); n > 0 {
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
		p.keepScans = c.keepScans
		if c.budget > 0 {
			p.diskBudget = c.budget
		}
		d := demand{scan: p.read(0, span{0, 80 * mib}, time.Millisecond).scan, again: c.again}
		if c.followed {
			p.read(0, span{0, 4 * mib}, time.Millisecond)
		}
		if c.shared {
			d.noteReader(nil, ahead)
		}

		p.countScanWrite(c.written, after(p.elapsed))
		if d.bypasses() != c.want {
			t.Errorf("%s: got %v", name, !c.want)
		}
	}
}

func TestPolicyLingering(t *testing.T) {
	cached, bypassing := &scan{lastRead: after(0)}, &scan{lastRead: after(0), bypass: true, read: 100}
	for name, c := range map[string]struct {
		demand     demand
		class      class
		isConsumed bool
		want       time.Duration
	}{
		"unread":            {demand{scan: cached}, ahead, false, lingerTime},
		"consumed":          {demand{scan: cached}, ahead, true, 0},
		"wanted by another": {demand{scan: bypassing, keep: true}, ahead, false, 0},
		"in the trail":      {demand{scan: bypassing, trailEnd: 101}, ahead, true, scanTimeout},
		"behind the trail":  {demand{scan: bypassing, trailEnd: 100}, ahead, true, 0},
		"a send":            {demand{}, sending, false, sendLingerTime},
	} {
		got := newPolicyRun(t).lingerDeadline(&c.demand, c.class, c.isConsumed, after(0)).Sub(after(0))
		if got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
