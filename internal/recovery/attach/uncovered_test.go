package attach

import (
	"testing"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// A group reads events and may write to debit. Kafka omits a topic that the mounts may not describe.
func TestPointLacksATopic(t *testing.T) {
	const uncovered = "incomplete: debit: the recovery point does not have this topic"
	settings := map[string]string{cleanupPolicy: "delete"}
	hide := func(b *bank) { b.state.Topics = b.state.Topics[1:] }
	omit := func(b *bank) {
		b.point.State = new(*b.state)
		b.point.State.Topics = b.state.Topics[1:]
	}
	for _, test := range []struct {
		name    string
		change  func(*bank)
		options Options
		want    string
	}{
		{"hidden", hide, Options{TopicConfigs: settings}, uncovered},
		{"hidden until after the point", omit, Options{}, uncovered},
		{"created later", func(b *bank) { omit(b); b.point.State.Captured = segmenttest.Time(0) }, Options{}, "!incomplete"},
		{"without groups", omit, Options{SkipGroups: true}, "!incomplete"},
		{"--at", hide, Options{Selection: Selection{AtText: "latest"}}, "incomplete: neither the recovery point nor the saved cluster state has debit"},
		{"--at for another topic", hide, Options{Selection: Selection{AtText: "latest", Topics: []string{"e*"}}}, "!incomplete"},
		{"--at before its creation", omit, Options{Selection: Selection{AtText: "latest"}}, "!incomplete"},
	} {
		t.Run(test.name, func(t *testing.T) {
			b := newBank(t, "p0 | | |", "p0 | | |")
			b.state.Groups = []clusterstate.Group{{Name: "worker", Offsets: []clusterstate.Offset{{TopicID: otherID, Offset: 1}}}}
			test.change(b)
			test.options.Source = b.source(t)
			checkLines(t, describe(Generate(t.Context(), Target{Kafka: newCluster(t, 1, 1)}, test.options)), []string{test.want})
		})
	}
}
