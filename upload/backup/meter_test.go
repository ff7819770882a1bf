package backup_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/backup"
	"github.com/tierfs/tierfs/upload/flow"
)

func TestFlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		n := w.nodes[0]
		w.restart(n, func(o *backup.Options) {
			o.Store = bucket.Plain(sim.WithFaults(w.store, sim.Faults{BytesPerSecond: 2000}))
			o.Now, o.Interval, o.MaxPack = nil, 5*time.Second, 10_000
			o.Concurrency = func() int { return 2 }
		})
		go n.Run(t.Context())
		afterMinute := func(perSecond int) flow.Sample {
			for range 60 {
				n.Change(func() { w.commit(perSecond) })
				time.Sleep(time.Second)
			}
			synctest.Wait()
			return n.Flow()
		}
		if s := afterMinute(100); s.Limit != status.NoLimit {
			t.Errorf("under a light load: %+v", s)
		}
		from, to := afterMinute(10_000), afterMinute(10_000)
		if ingest := (to.Written - from.Written) / 60; to.Limit != status.LimitConcurrency || ingest < 10_000 || ingest > 10_500 {
			t.Errorf("under an overload: %+v, and then %+v", from, to)
		}
		time.Sleep(10 * time.Minute)
		if s := n.Flow(); s.Limit != status.NoLimit {
			t.Errorf("after the overload: %+v", s)
		}
	})
}
