// Package uploadtest creates the background loops of a volume for the tests of other packages.
package uploadtest

import (
	"cmp"
	"log/slog"
	"reflect"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/upload"
	"github.com/tierfs/tierfs/upload/evict"
)

// New calls [upload.New]. It sets the required options that a test has left out. By default nothing is
// tiered, the store is reachable, and housekeeping is never due and observes an empty store.
func New(o upload.Options) *upload.Background {
	o.Concurrency = cmp.Or(o.Concurrency, 16)
	o.BackoffMax = cmp.Or(o.BackoffMax, 10*time.Second)
	o.SegmentTimeout = cmp.Or(o.SegmentTimeout, 90*time.Second)
	o.DeleteBatch = cmp.Or(o.DeleteBatch, 300)
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	orElse(&o.Features, func() objstore.Features { return objstore.Features{} })
	orElse(&o.Unreachable, func() (time.Time, bool) { return time.Time{}, false })
	orElse(&o.PageCache, func() int64 { return 0 })

	orElse(&o.Retention.For, func(string) evict.Rule { return evict.Rule{} })
	orElse(&o.Retention.ForPartition, func(_ *volume.Partition, r evict.Rule) (evict.Rule, bool) { return r, true })
	orElse(&o.Retention.Risk, func(string) layout.Reason { return "" })

	h := &o.Housekeeping
	h.Store = cmp.Or(h.Store, bucket.Plain(sim.New(sim.Options{})))
	h.Interval = cmp.Or(h.Interval, 100*365*24*time.Hour)
	orElse(&h.Answered, func() int64 { return 0 })
	return upload.New(o)
}

// orElse sets a function that is nil.
func orElse[F any](f *F, otherwise F) {
	if reflect.ValueOf(*f).IsNil() {
		*f = otherwise
	}
}
