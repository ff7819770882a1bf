package chunkcache

import (
	"slices"
	"testing"
	"time"
)

// testSpace has 1,600 bytes, 20 files, and chunks of 100 bytes.
func testSpace() *space {
	s := newSpace(spaceLimits{maxBytes: 1600, maxPercent: 50, maxFiles: 20}, 80, 100)
	s.resize(diskUsage{})
	s.rank(nil)
	return s
}

func (s *space) mustStore(t *testing.T, e entry, size int64) *entry {
	t.Helper()
	e.end = size
	if !s.reserve(&e, size) {
		t.Fatalf("%d bytes do not fit", size)
	}
	if e.ahead {
		e.ahead = false
		s.markAhead(&e)
	}
	s.store(&e)
	return &e
}

func TestSpaceBudget(t *testing.T) {
	s := testSpace()
	s.mustStore(t, entry{}, 1000)
	for _, step := range []struct {
		disk   diskUsage
		budget int64
		warns  bool
	}{
		{diskUsage{}, 1600, false},
		{diskUsage{size: 9000, free: 5000, isKnown: true}, 1600, false},
		{diskUsage{size: 1800, free: 700, isKnown: true}, 900, false},
		{diskUsage{size: 9000, free: 0, isKnown: true}, 1000, false},
		{diskUsage{size: 9000, free: -1, isKnown: true}, 999, true},
		{diskUsage{size: 9000, free: 100, isKnown: true}, 1100, false},
		{diskUsage{size: 9000, free: -2000, isKnown: true}, 0, false}, // the same shortage
		{diskUsage{size: 9000, free: 600, isKnown: true}, 1600, false},
		{diskUsage{size: 9000, free: -1, isKnown: true}, 999, true},
	} {
		if warns := s.resize(step.disk); s.budget != step.budget || warns != step.warns {
			t.Errorf("%+v: the budget is %d, warning: %v", step, s.budget, warns)
		}
	}
}

func TestSpaceReservation(t *testing.T) {
	for _, c := range []struct {
		files, each, wanted int64
		needsTrim, fits     bool
	}{
		{1, 1520, 80, false, true},
		{1, 1521, 80, true, false},
		{19, 1, 1, false, true},
		{20, 1, 1, true, false},
	} {
		s := testSpace()
		for range c.files {
			s.mustStore(t, entry{}, c.each)
		}
		if needsTrim, fits := s.needsTrim(), s.reserve(&entry{}, c.wanted); needsTrim != c.needsTrim || fits != c.fits {
			t.Errorf("%+v: got %v and %v", c, needsTrim, fits)
		}
	}
}

func TestSpaceIsFreeOnlyAfterTheDeletion(t *testing.T) {
	s := testSpace()
	e := s.mustStore(t, entry{cold: true, ahead: true}, 1600)
	for i, step := range []struct {
		do         func()
		used, kept int64
	}{
		{func() { s.trimFor(1, after(0)) }, 1600, 0},
		{func() { s.remove(e) }, 1600, 0},
		{func() { s.unlinked(e, false) }, 1600, 1600},
		{func() { s.retryUnlinks() }, 1600, 0},
		{func() { s.unlinked(e, true) }, 0, 0},
	} {
		step.do()
		if s.used != step.used || s.kept() != step.kept || s.coldBytes != 0 || s.coldAheadBytes != 0 {
			t.Errorf("step %d: %+v", i, s)
		}
	}
}

func TestSpaceTrimOrder(t *testing.T) {
	ago := func(d time.Duration) int64 { return after(-d).UnixNano() }
	old, recent := ago(time.Minute), ago(time.Second)
	for name, c := range map[string]struct {
		entries     []entry // of one chunk each, which is the least share of cold readers
		coldReaders int
		want        []int
	}{
		"least recently used":      {[]entry{{accessed: recent}, {accessed: old}}, 0, []int{1, 0}},
		"pinned":                   {[]entry{{accessed: old, pins: 1}, {accessed: recent}}, 0, []int{1}},
		"read ahead in vain":       {[]entry{{accessed: old}, {accessed: ago(aheadGrace), ahead: true}}, 0, []int{1, 0}},
		"read ahead recently":      {[]entry{{accessed: recent}, {accessed: ago(aheadGrace - 1), ahead: true}}, 0, []int{0, 1}},
		"cold beyond the share":    {[]entry{{accessed: old}, {accessed: recent, cold: true}, {accessed: recent, cold: true}}, 0, []int{1, 0, 2}},
		"cold within the share":    {[]entry{{accessed: old}, {accessed: recent, cold: true}, {accessed: recent, cold: true}}, 1, []int{0, 1, 2}},
		"older than the penalty":   {[]entry{{accessed: ago(2 * coldPenalty)}, {accessed: old, cold: true}, {accessed: old, cold: true}}, 0, []int{0, 1, 2}},
		"cold and read to the end": {[]entry{{accessed: old, cold: true}, {accessed: recent, cold: true, readToEnd: true}}, 0, []int{1, 0}},
	} {
		s := testSpace()
		for i := range c.coldReaders {
			s.backfills.note(i, after(0))
		}
		for i, e := range c.entries {
			e.owner = i
			s.mustStore(t, e, 100)
		}

		var got []int
		for _, e := range s.trimTo(0, 0, after(0)) {
			got = append(got, e.owner.(int))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: the order is %v, want %v", name, got, c.want)
		}
	}
}

// Cold readers may use the whole cache until other readers have filled it.
func TestSpaceForColdReaders(t *testing.T) {
	for _, c := range []struct {
		used    int64
		readers int
		tooMany bool
	}{{1280, 8, false}, {1280, 9, true}, {1281, 2, false}, {1281, 3, true}} {
		s := testSpace()
		s.mustStore(t, entry{}, c.used)
		for i := range c.readers {
			s.backfills.note(i, after(0))
		}
		if s.tooManyCold() != c.tooMany {
			t.Errorf("%+v: got the opposite", c)
		}
	}
}

func TestSpaceCountsInodes(t *testing.T) {
	s := testSpace()
	for range 10 {
		s.mustStore(t, entry{}, 10)
	}
	for _, step := range []struct {
		disk  diskUsage
		files int
		warns bool
	}{
		{diskUsage{}, 20, false}, // as on btrfs
		{diskUsage{countsInodes: true, freeInodes: 100}, 20, false},
		{diskUsage{countsInodes: true, freeInodes: 3}, 13, false},
		{diskUsage{countsInodes: true, freeInodes: -1}, 9, true},
		{diskUsage{countsInodes: true, freeInodes: -100}, 0, false},
	} {
		if warns := s.resize(step.disk); s.fileBudget != step.files || warns != step.warns || s.isOverBudget() != (step.files < 10) {
			t.Errorf("%+v: the budget is %d files, warning: %v", step, s.fileBudget, warns)
		}
	}
}
