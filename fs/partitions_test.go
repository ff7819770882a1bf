//go:build system

package fs

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/testutil/kafkacalls"
	"github.com/tierfs/tierfs/metrics"
)

const partitionsOf = "partitions"

// partitionsChild makes the calls of a phase of a broker's life. The arguments are the phase, the
// log directory, and how many partitions there are.
func partitionsChild(args []string) error {
	count, err := strconv.Atoi(args[2])
	if err != nil {
		return err
	}
	return kafkacalls.Run(kafkacalls.Phase(args[0]), args[1], count)
}

// The startup time of a broker with thousands of partitions depends on the number of requests, so
// the requests per partition are limited.
func TestRequestsOfPartitions(t *testing.T) {
	const partitions = 20
	m := mountTest(t, withWriteback, func(c *mountConfig) { c.options.Layout = layout.Kafka })
	counts := func() (all [metrics.OpIoctl + 1]int) {
		for op := range all {
			all[op] = m.count(metrics.FuseOp(op))
		}
		return all
	}
	for _, c := range []struct {
		phase kafkacalls.Phase
		most  int // requests of a partition
	}{{kafkacalls.Makes, 99}, {kafkacalls.Stops, 12}, {kafkacalls.StartsClean, 82}, {kafkacalls.StartsKilled, 102}} {
		before := counts()
		out, err := child(partitionsOf, string(c.phase), m.mnt, strconv.Itoa(partitions)).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		sum, each := 0, ""
		for op, n := range counts() {
			n -= before[op]
			if n > 0 {
				sum += n
				each += fmt.Sprintf(", %s %.1f", metrics.FuseOp(op), float64(n)/partitions)
			}
		}
		t.Logf("%s: %.1f%s", c.phase, float64(sum)/partitions, each)
		if sum > c.most*partitions {
			t.Errorf("a broker that %s sends %.1f requests for each partition, want at most %d", c.phase, float64(sum)/partitions, c.most)
		}
	}
}
