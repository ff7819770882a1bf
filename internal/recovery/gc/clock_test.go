package gc_test

import (
	"context"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/recovery/gc"
)

// The store's clock jumps ahead by a month while a volume is in use.
func TestStoreClockAhead(t *testing.T) {
	inWorld(t, func(w *world) {
		w.private(1)
		for _, key := range w.keys("p/v/") {
			w.Touch(key, time.Now())
		}
		w.opt.Store = bucket.Plain(&clockAhead{Store: w.Store})
		w.same("state", w.list()["v"].State, gc.InUse)
	})
}

// clockAhead is a store whose new objects, of which gc writes only probes, are dated a month ahead.
type clockAhead struct{ *sim.Store }

func (s *clockAhead) Put(ctx context.Context, key string, body objstore.Body, o objstore.PutOptions) (objstore.PutResult, error) {
	defer s.Touch(key, time.Now().Add(30*24*time.Hour))
	return s.Store.Put(ctx, key, body, o)
}
