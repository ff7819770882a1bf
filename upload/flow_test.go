//go:build system

package upload

import (
	"fmt"
	"testing"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
)

func TestFlowNamesTheLimit(t *testing.T) {
	for name, c := range map[string]struct {
		partitions, segments int
		bandwidth            int64
		want                 status.Limit
	}{
		"one segment":     {1, 1, 0, status.NoLimit},
		"one partition":   {1, 2 * windowSize, 0, status.LimitPartitionWindow},
		"many partitions": {6, 4, 0, status.LimitConcurrency},
		"low bandwidth":   {6, 4, 1 << 20, status.LimitBandwidth},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				for i := range c.partitions {
					w.fill(fmt.Sprint("a-", i), c.segments)
				}
				w.opt.Concurrency, w.opt.Bandwidth = windowSize+2, c.bandwidth
				w.blockPuts()
				w.open()
				w.after(10 * time.Second)
				s, atBandwidth := w.b.Flow()
				if s.Limit != c.want || atBandwidth {
					w.t.Errorf("got %+v, %v", s, atBandwidth)
				}
				if lag := w.b.Status().UploadLagBytes; s.Due != lag || s.Waiting != lag {
					w.t.Errorf("got %+v with a backlog of %d bytes", s, lag)
				}
			})
		})
	}
}
