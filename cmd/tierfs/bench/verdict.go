package bench

import (
	"fmt"
	"slices"
	"strings"
)

// verdict sums up the cold scan, the latency of a small cold read at the lowest queue depth, and the
// ingest. It uses no figure whose check has failed.
func (r Report) verdict() string {
	sentences := []string{r.scanVerdict(), r.seekVerdict()}
	if in := r.Ingest; in != nil {
		limit := in.LimitedBy
		if limit == limitLink {
			limit = "the network, the store or the CPU"
		}
		sentences = append(sentences,
			fmt.Sprintf("Uploads from this machine sustain an ingest of %s MB/s, limited by %s.", figure(in.MBPerSec), limit),
			fmt.Sprintf("With the backup, which uploads each record a second time, they sustain at least %s MB/s.", figure(in.WithBackup)))
	}
	return "Verdict: " + strings.Join(sentences, "\n         ")
}

func (r Report) scanVerdict() string {
	cold, why := r.usable(func(result Result) bool { return result.Job == scanJob && result.Location == Cold })
	if why != "" {
		return "The speed of a cold scan is unknown, because " + why + "."
	}
	text := fmt.Sprintf("A cold scan reads %s MB/s", figure(cold.MBPerSec))
	if raw, ok := r.rawOf(cold); ok {
		text += fmt.Sprintf(", which is %.0f %% of the %s MB/s of raw GETs", 100*cold.MBPerSec/raw.MBPerSec, figure(raw.MBPerSec))
	}
	return text + "."
}

func (r Report) seekVerdict() string {
	cold, why := r.usable(func(result Result) bool { return result.ReadBytes == smallRead && result.Location == Cold })
	if why != "" {
		return "The latency of a cold random read is unknown, because " + why + "."
	}
	text := fmt.Sprintf("A cold random read of 4 KiB takes %s ms", figure(cold.P50))
	if raw, ok := r.rawOf(cold); ok {
		text += fmt.Sprintf(", and a raw GET %s ms", figure(raw.P50))
	}
	return text + fmt.Sprintf(" (p50 at queue depth %d).", cold.Depth)
}

// usable returns the first result that matches, or the reason why there is none to rely on.
func (r Report) usable(matches func(Result) bool) (_ Result, why string) {
	i := slices.IndexFunc(r.Results, matches)
	switch {
	case i < 0 || r.Results[i].Reads == 0:
		return Result{}, "it was not measured"
	case r.Results[i].Failed != "":
		return Result{}, "its check failed"
	}
	return r.Results[i], ""
}

// rawOf returns the raw GETs that were measured beside a result.
func (r Report) rawOf(cold Result) (raw Result, ok bool) {
	raw, why := r.usable(func(result Result) bool { return result.Job == cold.Job && result.Location == Raw })
	return raw, why == ""
}
