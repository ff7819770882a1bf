package backup

import "time"

// Growth describes how a partition has grown, for [ForecastPacks].
type Growth struct {
	ActiveBytes int64
	ActiveAge   time.Duration // the time since the last roll
	// Before that roll, the partition has grown by Rate bytes per second for the time Before, and has
	// rolled a segment in each RollInterval.
	Rate                 float64
	Before, RollInterval time.Duration
}

const (
	// A forecast compresses the past of an older active segment to maxForecastAge. It begins
	// forecastWarmup before the oldest one, and has at most maxForecastRounds.
	maxForecastAge    = 8 * 24 * time.Hour
	forecastWarmup    = 24 * time.Hour
	maxForecastRounds = 20_000
)

// ForecastPacks predicts the size of all packs that a backup of these partitions would have in the
// store now. A pack stays as long as any partition needs it, so the result is between one and many
// times the size of the active segments. It replays the rounds with sizes instead of records,
// and without evacuations.
func ForecastPacks(partitions []Growth, interval time.Duration) int64 {
	var oldest time.Duration
	for _, g := range partitions {
		oldest = max(oldest, min(g.ActiveAge, maxForecastAge))
	}
	interval = max(interval, (oldest+forecastWarmup)/maxForecastRounds)
	rounds := func(d time.Duration) int { return max(1, int(d/interval)) }
	tails := make([]forecastTail, len(partitions))
	for i, g := range partitions {
		active := rounds(min(g.ActiveAge, maxForecastAge))
		tails[i] = forecastTail{
			began: active + int(g.Before/interval), rolled: active, rollEvery: rounds(g.RollInterval),
			earlierSize: g.Rate * interval.Seconds(), activeSize: float64(g.ActiveBytes) / float64(active),
		}
	}
	var f forecast
	for f.ago = rounds(oldest + forecastWarmup); f.ago > 0; f.ago-- {
		f.round(tails)
	}
	var total float64
	for _, p := range f.packs {
		if p.droppedAgo <= int(GracePeriod/interval) {
			total += p.size
		}
	}
	return int64(total)
}

// forecast is the state of a replay. It counts time in rounds before now.
type forecast struct {
	ago    int
	packs  []*forecastPack
	shrunk []*forecastPack // have lost pieces in this round
}

type forecastPack struct {
	size, used float64
	droppedAgo int           // 0 while the index has the pack
	movedTo    *forecastPack // has the remaining pieces of a dropped pack
}

type forecastPiece struct {
	pack  *forecastPack
	size  float64
	level int
}

type forecastTail struct {
	began, rolled, rollEvery int
	earlierSize, activeSize  float64 // of a round's piece before and after the last roll

	pieces []forecastPiece
	large  int // the pieces before this index are not merged
}

func (f *forecast) round(tails []forecastTail) {
	fresh, merged := &forecastPack{}, &forecastPack{}
	f.packs = append(f.packs, fresh, merged)
	for i := range tails {
		t := &tails[i]
		if f.ago >= t.rolled && (f.ago-t.rolled)%t.rollEvery == 0 {
			f.drop(t, 0)
		}
		switch {
		case f.ago <= t.rolled:
			t.add(fresh, t.activeSize, 0)
		case f.ago <= t.began:
			t.add(fresh, t.earlierSize, 0)
		}
		f.merge(t, merged)
	}
	for _, p := range f.shrunk {
		if p.movedTo == nil && p.used < p.size/sparseRatio {
			p.droppedAgo, p.movedTo = f.ago, merged
			merged.size += p.used
			merged.used += p.used
		}
	}
	f.shrunk = f.shrunk[:0]
}

// merge follows [replica.merge].
func (f *forecast) merge(t *forecastTail, into *forecastPack) {
	if len(t.pieces)-t.large <= maxPieces {
		return
	}
	from := len(t.pieces) - 2
	for from > t.large && t.pieces[from-1].level <= t.pieces[from].level {
		from--
	}
	level := t.pieces[from].level + 1
	t.add(into, f.drop(t, from), level)
}

func (t *forecastTail) add(to *forecastPack, size float64, level int) {
	to.size += size
	to.used += size
	t.pieces = append(t.pieces, forecastPiece{to, size, level})
	if size >= largePiece {
		t.large = len(t.pieces)
	}
}

// drop removes the pieces of a tail from an index on, and returns their size.
func (f *forecast) drop(t *forecastTail, from int) (size float64) {
	for _, piece := range t.pieces[from:] {
		p := piece.pack
		for p.movedTo != nil {
			p = p.movedTo
		}
		p.used -= piece.size
		size += piece.size
		f.shrunk = append(f.shrunk, p)
	}
	t.pieces = t.pieces[:from]
	t.large = min(t.large, from)
	return size
}
