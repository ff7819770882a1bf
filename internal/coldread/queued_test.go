package coldread

import (
	"context"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/broker/layout"
)

// The queued reads of one broker thread all wait for a slow store, and together take one slot.
func TestQueuedReadsShareASlot(t *testing.T) {
	for _, kind := range []layout.Kind{layout.Kafka, layout.Generic} {
		synctest.Test(t, func(t *testing.T) {
			respond := make(chan struct{})
			p := newPolicy(t, kind, func(o *Options) {
				o.MaxBlocked = 2
				o.Cache = &fakeCache{fetch: func(ctx context.Context, _ chunkcache.Object) error {
					select {
					case <-respond:
						return nil
					case <-ctx.Done():
						return ctx.Err()
					}
				}}
			})
			p.Opened(uint32(os.Getpid()), Opening{Segment: new(Segment), Created: true})
			ctx := WithOrigin(t.Context(), Origin{Thread: uint32(os.Getpid()), Direct: true, Queued: true})
			var reads sync.WaitGroup
			for range 20 {
				reads.Go(func() {
					if err := p.Read(ctx, request(new(Segment))); err != nil {
						t.Errorf("%v: %v", kind, err)
					}
				})
			}
			time.Sleep(5 * time.Second)
			during := p.blocked.Load()
			close(respond)
			reads.Wait()
			if after := p.blocked.Load(); during != 1 || after != 0 {
				t.Errorf("%v: %d places were taken, %d still are", kind, during, after)
			}
		})
	}
}
