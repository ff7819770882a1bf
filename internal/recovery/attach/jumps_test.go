package attach

import "testing"

// After the first point, Kafka removes orders-0 below offset 20, and billing jumps from 2 to 25.
func TestJumpedGroupIsNamed(t *testing.T) {
	const moveBack = "copy,0,2 > \"$csv\" && kafka-consumer-groups.sh --bootstrap-server k:9092 --group billing "
	withoutGroups := at(25)
	withoutGroups.SkipGroups = true
	for name, test := range map[string]struct {
		options Options
		want    []string
	}{
		"with removed records": {Options{Selection: Selection{IncludeRemoved: true}}, []string{"billing copy-0 at 25", `"billing" may have skipped records of orders: Kafka removed 18 offsets`, moveBack, "!--group mail"}},
		"without them":         {Options{}, []string{"topic copy", "!behind"}},
		"before the jump":      {at(25), []string{"billing copy-0 at 2\n", "!behind"}},
		"without offsets":      {withoutGroups, []string{moveBack}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLostCluster(t)
			points := s.threePoints()
			expireOrders()(s, points)
			for _, p := range points[1:] {
				p.Logs[ordersID][0].Start = 20
				p.State.Groups[0].Offsets[0].Offset = 25
			}
			s.state.Groups[0].Offsets[0].Offset = 25
			s.putPoints(points...)
			o := test.options
			o.Source = s.options(t).Source
			o.SplitTransactions = true
			o.BootstrapServers = "k:9092"
			o.Rename = map[string]string{"orders": "copy"}
			checkLines(t, describe(Generate(t.Context(), Target{Kafka: newCluster(t, 1, 1)}, o)), test.want)
		})
	}
}
