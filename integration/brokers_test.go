package integration

import (
	"testing"

	"github.com/tierfs/tierfs/integration/internal/brokerlimit"
)

// maxBrokers is the number of brokers that the tests of a package run at a time. A cluster's
// controller and the clients do not count.
const maxBrokers = 6

var brokerLimit = brokerlimit.New(maxBrokers)

// reserveBrokers waits until the test may run n brokers. newFixture and newCluster do that themselves,
// so only a test that has several of them at a time calls it, after t.Parallel and before the first.
func reserveBrokers(t *testing.T, n int) {
	t.Helper()
	brokerLimit.Reserve(t, n)
}
