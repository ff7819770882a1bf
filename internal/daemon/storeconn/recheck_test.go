package storeconn

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/metrics"
)

// After one failed read, an idle mount notices that the store is back, and then sends nothing more.
func TestIdleMountNoticesRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const outage = 3 * time.Minute
		store := unreachableFor(outage, func() {})
		a := newConn(store, config.Default(), metrics.New(nil), slog.New(slog.DiscardHandler))
		go a.Recheck(t.Context())
		read, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := a.Store.GetRange(read, "k", 0, 1); err == nil {
			t.Fatal("the read succeeded")
		}
		time.Sleep(outage - time.Second)
		if a.Reachable() == nil {
			t.Error("the store is reachable during the outage")
		}
		time.Sleep(2 * recheckAfter)
		requests := store.Count("head")
		if err := a.Reachable(); err != nil {
			t.Errorf("after the outage: %v", err)
		}
		time.Sleep(time.Hour)
		if n := store.Count("head") - requests; n > 0 {
			t.Errorf("%d requests to a store that works", n)
		}
	})
}
