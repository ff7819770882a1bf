package pagedrop

import (
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/linux"
)

func options(root int, budget int64) Options {
	return Options{Root: root, Budget: func() int64 { return budget }, WroteBack: func(time.Duration) {}}
}

// The range to drop begins with a folio, and never includes a partial last page.
func TestWholePages(t *testing.T) {
	page := int64(os.Getpagesize())
	for _, c := range []struct{ off, end, start, n int64 }{
		{0, page - 1, 0, 0},
		{0, page, 0, page},
		{(folioPages + 1) * page, (folioPages+3)*page + 1, folioPages * page, 3 * page},
	} {
		if start, n := wholePages(c.off, c.end); start != c.start || n != c.n {
			t.Errorf("%+v: got %d bytes at %d", c, n, start)
		}
	}
}

// The largest regions are dropped first, and nothing is dropped within the budget.
func TestVictims(t *testing.T) {
	d, small, large := New(options(-1, 2*regionBytes)), linux.Handle{Bytes: "small"}, linux.Handle{Bytes: "large"}
	d.Wrote(small, 0, regionBytes/2)
	d.Wrote(large, 0, regionBytes)
	d.Read(large, 0, regionBytes)
	if victims := d.takeVictims(); victims != nil {
		t.Fatalf("victims within the budget: %v", victims)
	}
	d.Wrote(large, regionBytes, regionBytes-1)
	if victims := d.takeVictims(); len(victims) != 1 || victims[0].regionID != (regionID{large, 0}) {
		t.Fatalf("got the victims %v, want the first region of the large file", victims)
	}
}

// Only a filled region is written back early. Written regions stay for the backup.
func TestLifetimes(t *testing.T) {
	file := linux.Handle{Bytes: "log"}
	const keep = 80 * time.Second
	for name, c := range map[string]struct {
		access      func(*Dropper)
		keep, want  time.Duration
		writtenBack int
	}{
		"read":                    {func(d *Dropper) { d.Read(file, 0, regionBytes) }, keep, checkInterval, 0},
		"filled":                  {func(d *Dropper) { d.Wrote(file, 0, regionBytes) }, 0, checkInterval, 1},
		"partly filled":           {func(d *Dropper) { d.Wrote(file, 0, 100) }, 0, staleAfter, 0},
		"filled, with the backup": {func(d *Dropper) { d.Wrote(file, 0, regionBytes) }, keep, keep, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			opt := options(-1, 1<<30)
			opt.KeepWrites = c.keep
			d := New(opt)
			c.access(d)

			time.Sleep(c.want - time.Nanosecond)
			early := d.takeExpired()
			time.Sleep(time.Nanosecond)
			if due := d.takeExpired(); len(early) != 0 || len(due) != 1 || d.total != 0 || len(d.filled) != c.writtenBack {
				t.Errorf("%s: %d expired early, %d in time, and %d were written back", name, len(early), len(due), len(d.filled))
			}
		})
	}
}

// The consumer gets a filled region at once, and small writes after a delay that later ones do not extend.
func TestWhenWritesAreConsumed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opt := options(-1, 1<<30)
		opt.Consume = func(linux.Handle) int64 { return 0 }
		d, slow, fast := New(opt), linux.Handle{Bytes: "slow"}, linux.Handle{Bytes: "fast"}
		want := func(files ...linux.Handle) {
			t.Helper()
			if got := d.takeUnconsumed(); !slices.Equal(got, files) {
				t.Errorf("got %v, want %v", got, files)
			}
		}

		d.Read(slow, 0, regionBytes)
		d.Wrote(slow, regionBytes, 100)
		d.Wrote(fast, 0, regionBytes+100)
		want(fast)

		time.Sleep(consumeAfter - time.Nanosecond)
		d.Wrote(slow, regionBytes+100, 100)
		want()
		time.Sleep(time.Nanosecond)
		want(slow)
	})
}

// Pages that the consumer needs stay until the last attempt to drop them.
func TestConsumerDelaysTheDrop(t *testing.T) {
	opt := options(-1, 1<<30)
	opt.Consume = func(linux.Handle) int64 { return regionBytes }
	d := New(opt)
	for _, c := range []struct {
		end    int64
		checks int
		want   bool
	}{{regionBytes, 1, true}, {2 * regionBytes, 1, false}, {2 * regionBytes, maxChecks, true}} {
		if got := d.mayDrop(region{checks: c.checks}, c.end); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
