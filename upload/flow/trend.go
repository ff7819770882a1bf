package flow

import (
	"slices"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
)

// backlogSpan is the time over which a [status.Trend] is judged.
const backlogSpan = time.Hour

// Backlog has the sizes of a backlog since it was last empty, for at most an hour. Unlike a [Window],
// it does not depend on what the backlog waits for. The zero value is ready to use.
type Backlog struct {
	since time.Time
	at    []time.Time
	sizes []int64
}

// Add records the backlog's size. It must be called at regular times.
func (b *Backlog) Add(size int64, now time.Time) status.Trend {
	if size == 0 {
		*b = Backlog{}
		return status.TrendBrief
	}
	if b.since.IsZero() {
		b.since = now
	}
	b.at = append(b.at, now)
	b.sizes = append(b.sizes, size)
	first := slices.IndexFunc(b.at, func(at time.Time) bool { return now.Sub(at) <= backlogSpan })
	b.at = b.at[first:]
	b.sizes = b.sizes[first:]

	third := len(b.sizes) / 3
	if now.Sub(b.since) < backlogSpan || third == 0 {
		return status.TrendBrief
	}

	// Each roll raises the backlog and each upload lowers it, so only its minima are comparable.
	early, middle, late := slices.Min(b.sizes[:third]), slices.Min(b.sizes[third:2*third]), slices.Min(b.sizes[2*third:])
	switch {
	case late < early || b.hasTurned(now):
		return status.TrendShrinking
	case early <= middle && middle <= late && early < late:
		return status.TrendGrowing
	}
	return status.TrendSteady
}

// hasTurned reports whether the backlog has been much further below its peak for a minute than in the
// dips before that peak. That shows the end of an outage: 1 2 3 4 3 has turned, but 2 1 3 2 4 3 has not.
// Only the last third of the hour counts, so that one peak does not excuse a backlog that stays.
func (b *Backlog) hasTurned(now time.Time) bool {
	var peak, dip, deepest int64
	for _, size := range b.sizes[len(b.sizes)*2/3:] {
		if size >= peak {
			peak = size
			deepest = dip
		}
		dip = max(dip, peak-size)
	}

	recent := slices.IndexFunc(b.at, func(at time.Time) bool { return now.Sub(at) < rateSpan })
	return peak-slices.Max(b.sizes[recent:]) > 2*deepest
}
