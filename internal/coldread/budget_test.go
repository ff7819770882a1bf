package coldread

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/layout"
)

// TestBudget checks that a thread's reads share the short timeout, and that the budget recovers in
// the time between them.
func TestBudget(t *testing.T) {
	const short = 300 * time.Millisecond
	// after the previous read ended; want is the budget left
	type read struct{ after, waits, want time.Duration }
	for what, reads := range map[string][]read{
		"one":                          {{0, 300, 300}, {0, 0, 0}, {299, 0, 0}, {1, 0, 300}},
		"many":                         {{0, 100, 300}, {0, 100, 200}, {0, 100, 100}, {0, 0, 0}, {300, 0, 300}},
		"with time between":            {{0, 200, 300}, {50, 100, 150}, {100, 100, 150}, {1000, 0, 300}},
		"served soon":                  {{0, 5, 300}, {5, 5, 300}, {5, 5, 300}, {5, 5, 300}},
		"no new wait while it may not": {{0, 300, 300}, {10, 0, 0}, {200, 0, 0}, {90, 300, 300}, {10, 0, 0}},
	} {
		var r budgets
		now := time.Now()
		for i, read := range reads {
			now = now.Add(read.after * time.Millisecond)
			if got := r.left(1, short, now); got != read.want*time.Millisecond {
				t.Errorf("%s, read %d: %v is left, want %v", what, i, got, read.want*time.Millisecond)
			}
			if read.waits > 0 {
				now = now.Add(read.waits * time.Millisecond)
				r.spend(1, read.waits*time.Millisecond, short, now)
			}
		}
		if got := r.left(2, short, now); got != short {
			t.Errorf("%s: another thread has %v left", what, got)
		}
	}
}

// TestBudgetOfParallelReads checks that the time for which a thread's reads wait concurrently
// counts once, in whatever order they end.
func TestBudgetOfParallelReads(t *testing.T) {
	const short = 300 * time.Millisecond
	for _, ends := range [][]time.Duration{{110, 111}, {111, 110}} {
		var r budgets
		began := time.Now()
		for _, end := range ends {
			r.spend(1, end*time.Millisecond, short, began.Add(end*time.Millisecond))
		}
		if got, want := r.left(1, short, began.Add(111*time.Millisecond)), 189*time.Millisecond; got != want {
			t.Errorf("ends after %d ms: %v is left, want %v", ends, got, want)
		}
	}
}

// TestBudgetsAreForgotten checks that memory use does not grow with each thread that has ever read.
func TestBudgetsAreForgotten(t *testing.T) {
	var r budgets
	now := time.Now()
	for tid := range uint32(10 * maxBudgets) {
		now = now.Add(time.Second)
		r.spend(tid, 100*time.Millisecond, 300*time.Millisecond, now)
	}
	if n := len(r.byThread); n > maxBudgets {
		t.Errorf("%d threads are remembered", n)
	}
}

// TestReadsOfOneRequest checks that a broker's thread that has waited for one segment does not wait
// for the next, that the next segment is still fetched, and that its error is not passed on to
// other reads.
func TestReadsOfOneRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const short = 50 * time.Millisecond
		asked := make(chan string, 100)
		p := newPolicy(t, layout.Kafka, func(o *Options) {
			o.MaxBlocked, o.ShortTimeout, o.Timeout = 1, short, time.Minute
			o.Cache = &fakeCache{fetch: func(ctx context.Context, o chunkcache.Object) error {
				asked <- o.Key
				return hang(ctx, o)
			}}
		})
		p.blocked.Store(1) // no slot is free
		ctx := nameThread(t, "request-handler")
		p.Opened(Caller(ctx), Opening{Segment: new(Segment), Created: true})
		var first, second Segment
		waited := func(ctx context.Context, s *Segment, key string, want time.Duration) {
			t.Helper()
			r := request(s)
			r.Object.Key = key
			if err := p.Read(ctx, r); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("remote data is unavailable after %v:", want)) {
				t.Errorf("%v, want one that waited %v", err, want)
			}
			if got := <-asked; got != key {
				t.Errorf("asked for %s, want %s", got, key)
			}
		}
		waited(ctx, &first, "first", short)
		if p.budgets.byThread[Caller(ctx)].until.IsZero() {
			t.Error("its next reads may wait at once")
		}
		p.budgets.byThread[Caller(ctx)] = budget{until: time.Now().Add(time.Hour)} // as if no time had passed
		waited(ctx, &second, "second", minWait)
		if err := first.recentError(0, 1); err == nil {
			t.Error("the error of a read that waited is not remembered")
		}
		if err := second.recentError(0, 1); err != nil {
			t.Errorf("others are told %v", err)
		}
		waited(WithCaller(t.Context(), 1), &second, "second", short) // not a broker
	})
}
