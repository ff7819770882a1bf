package clusterstate

import (
	"context"
	"fmt"
	"testing"
	"time"
)

// The topic exists from minute 100 to minute 700, and gets ten records in each. At minute 500, Kafka
// removes the offsets below 4000.
func TestJumps(t *testing.T) {
	lagging := func(jumpsAt int64) func(int64) int64 {
		return func(n int64) int64 {
			if n < jumpsAt {
				return min(n, 500)
			}
			return 10 * n
		}
	}
	for name, c := range map[string]struct {
		offset         func(minute int64) int64 // negative for none
		kept, unusable int64
		others         []Offset
		want           string
	}{
		"keeps up":            {offset: func(n int64) int64 { return 10 * n }, want: "[]"},
		"jumps at once":       {offset: lagging(500), want: "[{g t [{0 499 3501}]}]"},
		"jumps later":         {offset: lagging(600), want: "[{g t [{0 500 3500}]}]"},
		"has yet to jump":     {offset: lagging(9999), want: "[{g t [{0 500 3500}]}]"},
		"an unusable point":   {offset: lagging(500), unusable: 499, want: "[{g t [{0 498 3502}]}]"},
		"some history left":   {offset: lagging(500), kept: 3000, want: "[{g t [{0 3000 1000}]}]"},
		"the history is over": {offset: lagging(500), kept: 4000, want: "[]"},
		"no commit in the partition": {
			offset: func(n int64) int64 { return (n-550)*10000 - 1 }, others: []Offset{{TopicID: "t", Partition: 1}}, want: "[{g t [{0 0 4000}]}]",
		},
		"begins afterwards": {offset: func(n int64) int64 { return (n-550)*10000 - 1 }, want: "[]"},
	} {
		var line Timeline
		for n := range int64(1440) {
			line.Points = append(line.Points, StoredPoint{Ended: time.Unix(60*n, 0)})
		}
		groups := func(n int64) []Group {
			return []Group{{Name: "g", Offsets: append(c.others, Offset{TopicID: "t", Offset: c.offset(n)})}}
		}
		reads := 0
		line.Read = func(_ context.Context, stored StoredPoint) (*Point, error) {
			reads++
			n := stored.Ended.Unix() / 60
			if n == c.unusable {
				return nil, nil
			}
			p := &Point{State: &State{}, Ended: stored.Ended}
			if n >= 100 && n < 700 {
				p.State.Groups = groups(n)
				p.Logs = map[string][]Log{"t": {{Start: n / 500 * 4000, End: 10 * n}}}
			}
			return p, nil
		}
		kept := map[string]Kept{"t": {Starts: map[int32]int64{0: c.kept}, Existed: time.Unix(60*701, 0)}}
		jumps, err := line.Jumps(t.Context(), groups(699), kept)
		if fmt.Sprint(jumps) != c.want || err != nil || reads > 30 {
			t.Errorf("%s: got %v and the error %v after %d reads; want %s", name, jumps, err, reads, c.want)
		}
	}
}
