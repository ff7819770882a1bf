package overview

import (
	"slices"

	"github.com/tierfs/tierfs/admin"
)

func totalsOf(volumes []Volume) Totals {
	t := Totals{Costs: []Cost{}}
	var ratios, weights float64
	for _, v := range volumes {
		if v.Clone || v.Health == NoMount {
			continue
		}
		t.Volumes++
		s := v.Summary
		if s == nil {
			continue
		}
		t.Summaries++
		t.DiskSize += s.DiskSize
		t.DiskUsed += s.DiskUsed
		t.Local += s.Local
		t.Remote += s.Remote
		t.Stored += s.Stored
		t.Saved += s.Saved
		if s.SharingRatio > 0 {
			weight := float64(s.Stored + s.Saved)
			ratios += weight * s.SharingRatio
			weights += weight
		}
		if s.Cost != nil {
			t.addCost(s.Cost)
		}
	}
	if weights > 0 {
		t.SharingRatio = ratios / weights
	}
	return t
}

func (t *Totals) addCost(cost *admin.Cost) {
	i := slices.IndexFunc(t.Costs, func(c Cost) bool { return c.Currency == cost.Currency })
	if i < 0 {
		t.Costs = append(t.Costs, Cost{Cost: *cost, Volumes: 1})
		return
	}
	sum := &t.Costs[i]
	sum.Volumes++
	sum.StorageMonth += cost.StorageMonth
	sum.HistoryMonth += cost.HistoryMonth
	sum.DiskMonth += cost.DiskMonth
	sum.RequestsToday += cost.RequestsToday
}
