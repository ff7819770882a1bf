package backup

import "time"

// MeanRound is what one partition adds to a round, on average over the life of a segment.
type MeanRound struct {
	Bytes  float64 // uploaded as new records and in merges
	Merges float64
	Pieces float64 // in the index
}

// ForecastRound replays the rounds between two rolls of a partition. Like [MergeReads], it omits the
// moves out of sparse packs. It also omits the evacuations, which upload a tail again about once per history.
func ForecastRound(g Growth, interval time.Duration) MeanRound {
	rounds := min(max(1, int(g.RollInterval/interval)), maxForecastRounds)

	var f forecast
	var t forecastTail
	var uploaded forecastPack
	var merges, pieces float64
	for range rounds {
		t.add(&uploaded, g.Rate*interval.Seconds(), 0)
		before := len(t.pieces)
		pieces += float64(before)

		f.merge(&t, &uploaded)
		f.shrunk = f.shrunk[:0]
		if len(t.pieces) < before {
			merges++
		}
	}

	n := float64(rounds)
	return MeanRound{Bytes: uploaded.size / n, Merges: merges / n, Pieces: pieces / n}
}
