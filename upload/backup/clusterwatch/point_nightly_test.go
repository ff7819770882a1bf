//go:build nightly

package clusterwatch

import (
	"fmt"
	"testing"
)

func TestRequestsOfALargeCluster(t *testing.T) {
	inWorld(t, func(w *world) {
		for i := range 1000 {
			w.do(w.kafka.CreateTopic(fmt.Sprint("topic", i), 100, nil))
		}
		countRequests(w)
		if p := w.newestPoint(); len(logsOf(p, "topic999")) != 100 || w.Status().Delay != "" {
			t.Errorf("status: %+v", w.Status())
		}
	})
}
