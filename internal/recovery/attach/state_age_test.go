package attach

import (
	"testing"
	"time"
)

// The backup has stored records until now, but the mounts have last reached Kafka some time ago.
func TestAgeOfTheClusterState(t *testing.T) {
	const stale = "incomplete: the settings, group offsets and ACLs were last read"
	ago := func(minutes time.Duration) time.Time { return time.Now().Add(-minutes * time.Minute) }
	for _, test := range []struct {
		name                  string
		saved, point, stopped time.Time
		options               Options
		want                  string
	}{
		{name: "within the announced loss", saved: ago(4), point: ago(4), want: "!incomplete"},
		{name: "beyond it", saved: ago(6), point: ago(6), want: stale},
		{name: "with --at latest", saved: ago(6), point: ago(6), options: Options{Selection: Selection{AtText: "latest"}}, want: stale},
		{name: "accepted", saved: ago(6), point: ago(6), options: Options{AcceptLoss: true}, want: "!incomplete"},
		{name: "a point confirms an unchanged state", saved: ago(9), point: ago(1), want: "!incomplete"},
		{name: "the broker has stopped", saved: ago(60), point: ago(60), stopped: ago(59), want: "!incomplete"},
		{name: "an unchanged state without points", saved: ago(14), want: "!incomplete"},
		{name: "an old state without points", saved: ago(16), want: stale},
	} {
		t.Run(test.name, func(t *testing.T) {
			b := newBank(t, "p0 | | |", "p0 | | |")
			b.point.Logs[otherID][0].End = 3
			b.state.Captured = test.saved
			b.point.Ended = test.point
			if test.point.IsZero() {
				b.point = nil
			}
			if !test.stopped.IsZero() {
				b.reportStop(t, test.stopped)
			}

			test.options.Source = b.source(t)
			checkLines(t, describe(Generate(t.Context(), Target{Kafka: newCluster(t, 1, 1)}, test.options)), []string{test.want})
		})
	}
}
