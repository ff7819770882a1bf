package kafkalimits

import (
	"fmt"
	"math"
	"strings"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/metrics/status"
)

const (
	// assumedDays is how long a log without a known limit is assumed to grow.
	assumedDays = 365
	// horizonDays is the time beyond which a limit counts as none.
	horizonDays = 30 * 365
)

// Log describes a replica that rolls its segments at a constant rate.
type Log struct {
	Segments int64
	PerDay   float64
	// Retained is the number of segments that the retention keeps. It is infinite if the retention is
	// unlimited or unknown.
	Retained float64
}

// addTo adds the segments and the growth of the log to its broker's.
func (g Log) addTo(l *status.BrokerLimits) {
	l.Segments += g.Segments
	if g.PerDay == 0 {
		return
	}
	l.SegmentsPerDay += g.PerDay

	if g.Retained-float64(g.Segments) > g.PerDay*horizonDays {
		l.Growth += int64(g.PerDay * assumedDays)
		l.AssumedGrowth += int64(g.PerDay * assumedDays)
		return
	}
	l.Growth += max(0, int64(g.Retained)-g.Segments)
}

// Forecast is [Compare] for the segments that the retention leads to. It also says by how much the
// logs can grow, because tiering is usually adopted for a longer retention.
func Forecast(l status.BrokerLimits) (finding, fix string) {
	growth := fmt.Sprintf("Kafka has %s, and the retention in the examined log directories leads to about %s",
		human.Quantity(l.Segments, "segment"), human.Quantity(l.Segments+l.Growth, "segment"))
	if l.AssumedGrowth > 0 {
		growth += ", if the logs without a known limit grow for a year"
	}
	needs, fix := Compare(l, l.Segments+l.Growth)
	parts := []string{growth, needs}

	days := math.Inf(1)
	for _, r := range resources(l) {
		if r.limit > 0 && l.SegmentsPerDay > 0 {
			spare := float64(r.limit*warnPercent/100-r.base)/r.perSegment - float64(l.Segments)
			days = min(days, spare/l.SegmentsPerDay)
		}
	}
	if days >= 1 && days < horizonDays {
		parts = append(parts, fmt.Sprintf("if Kafka keeps records about %s longer than today, the broker reaches %d %% of a limit",
			human.Quantity(int64(days), "day"), warnPercent))
	}
	return strings.Join(parts, "; "), fix
}
