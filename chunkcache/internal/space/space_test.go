package space

import (
	"slices"
	"testing"
	"time"
)

// after returns a time, so that the tests need no clock.
func after(d time.Duration) time.Time { return time.Unix(1e9, 0).Add(d) }

// testSpace has 1,600 bytes, 20 files, and chunks of 100 bytes.
func testSpace() *Ledger {
	s := NewLedger(Limits{MaxBytes: 1600, MaxPercent: 50, MaxFiles: 20}, 80, 100)
	s.Resize(DiskUsage{})
	s.Rank(nil)
	return s
}

func (s *Ledger) mustStore(t *testing.T, e Entry, size int64) *Entry {
	t.Helper()
	e.End = size
	if !s.Reserve(&e, size) {
		t.Fatalf("%d bytes do not fit", size)
	}
	if e.ahead {
		e.ahead = false
		s.MarkAhead(&e)
	}
	s.Store(&e)
	return &e
}

func TestSpaceBudget(t *testing.T) {
	s := testSpace()
	s.mustStore(t, Entry{}, 1000)
	for _, step := range []struct {
		disk   DiskUsage
		budget int64
		warns  bool
	}{
		{DiskUsage{}, 1600, false},
		{DiskUsage{Size: 9000, Free: 5000, IsKnown: true}, 1600, false},
		{DiskUsage{Size: 1800, Free: 700, IsKnown: true}, 900, false},
		{DiskUsage{Size: 9000, Free: 0, IsKnown: true}, 1000, false},
		{DiskUsage{Size: 9000, Free: -1, IsKnown: true}, 999, true},
		{DiskUsage{Size: 9000, Free: 100, IsKnown: true}, 1100, false},
		{DiskUsage{Size: 9000, Free: -2000, IsKnown: true}, 0, false}, // the same shortage
		{DiskUsage{Size: 9000, Free: 600, IsKnown: true}, 1600, false},
		{DiskUsage{Size: 9000, Free: -1, IsKnown: true}, 999, true},
	} {
		if warns := s.Resize(step.disk); s.Budget != step.budget || warns != step.warns {
			t.Errorf("%+v: the budget is %d, warning: %v", step, s.Budget, warns)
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
			s.mustStore(t, Entry{}, c.each)
		}
		if needsTrim, fits := s.NeedsTrim(), s.Reserve(&Entry{}, c.wanted); needsTrim != c.needsTrim || fits != c.fits {
			t.Errorf("%+v: got %v and %v", c, needsTrim, fits)
		}
	}
}

func TestSpaceIsFreeOnlyAfterTheDeletion(t *testing.T) {
	s := testSpace()
	e := s.mustStore(t, Entry{Cold: true, ahead: true}, 1600)
	for i, step := range []struct {
		do         func()
		used, kept int64
	}{
		{func() { s.TrimFor(1, after(0)) }, 1600, 0},
		{func() { s.Remove(e) }, 1600, 0},
		{func() { s.Unlinked(e, false) }, 1600, 1600},
		{func() { s.RetryUnlinks() }, 1600, 0},
		{func() { s.Unlinked(e, true) }, 0, 0},
	} {
		step.do()
		if s.Used != step.used || s.kept() != step.kept || s.coldBytes != 0 || s.coldAheadBytes != 0 {
			t.Errorf("step %d: %+v", i, s)
		}
	}
}

func TestSpaceTrimOrder(t *testing.T) {
	ago := func(d time.Duration) int64 { return after(-d).UnixNano() }
	old, recent := ago(time.Minute), ago(time.Second)
	for name, c := range map[string]struct {
		entries     []Entry // of one chunk each, which is the least share of cold readers
		coldReaders int
		want        []int
	}{
		"least recently used":      {[]Entry{{Accessed: recent}, {Accessed: old}}, 0, []int{1, 0}},
		"pinned":                   {[]Entry{{Accessed: old, Pins: 1}, {Accessed: recent}}, 0, []int{1}},
		"read ahead in vain":       {[]Entry{{Accessed: old}, {Accessed: ago(AheadGrace), ahead: true}}, 0, []int{1, 0}},
		"read ahead recently":      {[]Entry{{Accessed: recent}, {Accessed: ago(AheadGrace - 1), ahead: true}}, 0, []int{0, 1}},
		"cold beyond the share":    {[]Entry{{Accessed: old}, {Accessed: recent, Cold: true}, {Accessed: recent, Cold: true}}, 0, []int{1, 0, 2}},
		"cold within the share":    {[]Entry{{Accessed: old}, {Accessed: recent, Cold: true}, {Accessed: recent, Cold: true}}, 1, []int{0, 1, 2}},
		"older than the penalty":   {[]Entry{{Accessed: ago(2 * coldPenalty)}, {Accessed: old, Cold: true}, {Accessed: old, Cold: true}}, 0, []int{0, 1, 2}},
		"cold and read to the end": {[]Entry{{Accessed: old, Cold: true}, {Accessed: recent, Cold: true, ReadToEnd: true}}, 0, []int{1, 0}},
	} {
		s := testSpace()
		for i := range c.coldReaders {
			s.Backfills.Note(i, after(0))
		}
		for i, e := range c.entries {
			e.Owner = i
			s.mustStore(t, e, 100)
		}

		var got []int
		for _, e := range s.trimTo(0, 0, after(0)) {
			got = append(got, e.Owner.(int))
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
		s.mustStore(t, Entry{}, c.used)
		for i := range c.readers {
			s.Backfills.Note(i, after(0))
		}
		if s.TooManyCold() != c.tooMany {
			t.Errorf("%+v: got the opposite", c)
		}
	}
}

func TestSpaceCountsInodes(t *testing.T) {
	s := testSpace()
	for range 10 {
		s.mustStore(t, Entry{}, 10)
	}
	for _, step := range []struct {
		disk  DiskUsage
		files int
		warns bool
	}{
		{DiskUsage{}, 20, false}, // as on btrfs
		{DiskUsage{CountsInodes: true, FreeInodes: 100}, 20, false},
		{DiskUsage{CountsInodes: true, FreeInodes: 3}, 13, false},
		{DiskUsage{CountsInodes: true, FreeInodes: -1}, 9, true},
		{DiskUsage{CountsInodes: true, FreeInodes: -100}, 0, false},
	} {
		if warns := s.Resize(step.disk); s.fileBudget != step.files || warns != step.warns || s.IsOverBudget() != (step.files < 10) {
			t.Errorf("%+v: the budget is %d files, warning: %v", step, s.fileBudget, warns)
		}
	}
}

// The number of remembered drops is bounded.
func TestThrashIsBounded(t *testing.T) {
	s := testSpace()
	for i := range int64(maxDrops + 100) {
		s.noteDrop(&Entry{Start: i * s.chunkSize, End: (i + 1) * s.chunkSize, Size: 1}, after(0))
	}
	if th := &s.Thrash; len(th.dropped) != maxDrops || len(th.order) != maxDrops {
		t.Errorf("%d places, %d in order", len(th.dropped), len(th.order))
	}
	if _, known := s.Thrash.dropped[chunkID{0, 99}]; known {
		t.Error("the oldest is remembered")
	}
}
