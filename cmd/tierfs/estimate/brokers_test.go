package estimate

import (
	"strings"
	"testing"
)

// The log directories of one broker count against the same limits.
func TestSegmentsOfABroker(t *testing.T) {
	o := options()
	growing := steadyDir(t, o.Now, 0, 48, 4)
	steady := steadyDir(t, o.Now, 48, 96, 2)
	other := steadyDir(t, o.Now, 48, 96, 8)
	for dir, node := range map[string]string{growing: "1", steady: "1", other: "2"} {
		write(t, dir+"/meta.properties", []byte(strings.Join([]string{"version=1", "cluster.id=c", "node.id=" + node}, "\n")))
	}

	brokers := run(t, o, growing, steady, other).Brokers
	if len(brokers) != 2 || brokers[0].Segments != 12+24 || brokers[1].Segments != 6 || brokers[1].Growth != 0 {
		t.Fatalf("got %+v", brokers)
	}
	near(t, "segments per day", int64(brokers[0].SegmentsPerDay), 6+12)
	near(t, "growth", brokers[0].Growth, 6*365)
}
