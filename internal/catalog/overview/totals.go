package overview

import (
	"slices"

	"github.com/tierfs/tierfs/metrics/status"
)

// isDead reports whether only the volume's objects still count, and not its disk.
func (v *Volume) isDead() bool { return v.Health == Silent || v.Health == Replaced }

// totalsOf corrects the volumes' parts of the store, and sums up their summaries.
func totalsOf(volumes []Volume) Totals {
	apportion(volumes)
	t := Totals{Costs: []Cost{}}
	t.LocalLog = new(int64)
	var ratios, weights float64
	for _, v := range volumes {
		if v.Summary != nil {
			v.Summary.Uploads = nil // the samples are large, and have served their purpose
		}
		if v.Clone || v.Health == NoMount {
			continue
		}
		t.Volumes++
		s := v.Summary
		if s == nil {
			continue
		}
		t.Summaries++
		t.Stored += s.Stored
		t.Tails += s.Tails
		t.Removed += s.Removed
		if s.Cost != nil {
			t.addCost(*s.Cost, v.isDead())
		}
		if v.isDead() {
			continue
		}
		t.DiskSize += s.DiskSize
		t.DiskUsed += s.DiskUsed
		t.Local += s.Local
		*t.LocalLog += s.LocalLogSize()
		t.Remote += s.Remote
		t.Saved += s.Saved
		if s.SharingRatio > 0 {
			weight := float64(s.Stored + s.Saved)
			ratios += weight * s.SharingRatio
			weights += weight
		}
	}
	if weights > 0 {
		t.SharingRatio = ratios / weights
	}
	return t
}

func (t *Totals) addCost(cost status.Cost, dead bool) {
	if dead {
		cost.DiskMonth, cost.RequestsToday = 0, 0
	}
	i := slices.IndexFunc(t.Costs, func(c Cost) bool { return c.Currency == cost.Currency })
	if i < 0 {
		t.Costs = append(t.Costs, Cost{Cost: cost, Volumes: 1})
		return
	}
	sum := &t.Costs[i]
	sum.Volumes++
	sum.StorageMonth += cost.StorageMonth
	sum.HistoryMonth += cost.HistoryMonth
	sum.DiskMonth += cost.DiskMonth
	sum.RequestsToday += cost.RequestsToday
}
