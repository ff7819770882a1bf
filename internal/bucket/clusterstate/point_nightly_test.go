//go:build nightly

package clusterstate

import (
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

func TestPointOfALargeCluster(t *testing.T) {
	const partitions = 100_000
	for _, topics := range []int{1000, 10_000} {
		_, listed := storeAndRead(t, bucket.Plain(sim.New(sim.Options{})), randomPoint(seedtest.Rand(t), topics, partitions/topics))
		t.Logf("%d topics: %d bytes", topics, listed.Size)
		if listed.Size > 2<<20 {
			t.Errorf("the point of %d topics has more than 2 MiB", topics)
		}
	}
}
