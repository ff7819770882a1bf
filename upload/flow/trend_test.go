package flow

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
)

// trends returns the trend after each of the first minutes, with a sample every ten seconds.
func trends(minutes int, sizeAt func(second int64) int64) (all []status.Trend) {
	var b Backlog
	for s := int64(0); s < 60*int64(minutes); s += 10 {
		trend := b.Add(sizeAt(s), time.Unix(s, 0))
		if s%60 == 0 {
			all = append(all, trend)
		}
	}
	return all
}

// Segments of 1 GiB are sealed and uploaded in batches, at rates in MiB/s.
func TestTrendOverRates(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 100 {
		slow := 8 + random.Int64N(500)
		fast := slow + max(slow*(20+random.Int64N(200))/100, 4)
		batch := 1 + random.Int64N(min(8, 1+slow/50))
		whole := func(rate, second int64) int64 { return rate * second / 1024 / batch * batch }

		growing := trends(180, func(s int64) int64 { return 2*batch + whole(fast, s) - whole(slow, s) })
		if slices.Contains(growing[:60], status.TrendGrowing) || slices.ContainsFunc(growing[60:], func(t status.Trend) bool { return t != status.TrendGrowing }) {
			t.Fatalf("ingest %d, upload %d, batches of %d: %v", fast, slow, batch, growing)
		}
		shrinking := trends(180, func(s int64) int64 { return 1e6 + whole(slow, s) - whole(fast, s) })
		if slices.ContainsFunc(shrinking[60:], func(t status.Trend) bool { return t != status.TrendShrinking }) {
			t.Fatalf("ingest %d, upload %d, batches of %d: %v", slow, fast, batch, shrinking)
		}
	}
}

func TestTrend(t *testing.T) {
	for name, c := range map[string]struct {
		sizeAt func(second int64) int64
		want   map[int]status.Trend // by minute
	}{
		"stuck":            {func(int64) int64 { return 5 }, map[int]status.Trend{59: status.TrendBrief, 60: status.TrendSteady}},
		"stuck, and rolls": {func(s int64) int64 { return 1 + s/1500 }, map[int]status.Trend{59: status.TrendBrief, 60: status.TrendGrowing, 170: status.TrendGrowing}},
		"stuck, with one peak": {
			func(s int64) int64 { return map[bool]int64{true: 6, false: 5}[s == 3000] }, map[int]status.Trend{75: status.TrendSteady},
		},
		"empty at times": {func(s int64) int64 { return s % 3000 }, map[int]status.Trend{60: status.TrendBrief, 99: status.TrendBrief, 149: status.TrendBrief}},
		"an outage of 90 minutes": {
			func(s int64) int64 { return 1 + min(s, 2*5400-s) }, map[int]status.Trend{90: status.TrendGrowing, 91: status.TrendShrinking, 170: status.TrendShrinking},
		},
	} {
		got := trends(180, c.sizeAt)
		for minute, want := range c.want {
			if got[minute] != want {
				t.Errorf("%s: %q after %d minutes, want %q", name, got[minute], minute, want)
			}
		}
	}
}
