package coldread

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Other programs wait for as long as the store delivers, without a slot, behind the broker's reads, and
// without losing their place in the queue.
func TestProgramsWaitWhileTheStoreDelivers(t *testing.T) {
	for _, kind := range []layout.Kind{layout.Kafka, layout.Iggy, layout.Generic} {
		synctest.Test(t, func(t *testing.T) {
			const readers = 70
			var attempts atomic.Int32
			p := newPolicy(t, kind, func(o *Options) {
				o.Cache = &fakeCache{fetch: func(ctx context.Context, o chunkcache.Object) error {
					attempts.Add(1)
					if !o.LowPriority {
						t.Errorf("%s: a program has the broker's priority", kind)
					}
					return after(time.Minute)(ctx, o)
				}}
			})

			var reads sync.WaitGroup
			for range readers {
				reads.Go(func() {
					if err := p.Read(otherProgram(t), request(new(Segment))); err != nil {
						t.Errorf("%s: %v", kind, err)
					}
				})
			}
			time.Sleep(50 * time.Second)
			slots := p.blocked.Load()
			reads.Wait()
			if slots != 0 || attempts.Load() != readers {
				t.Errorf("%s: %d slots were taken, and %d attempts made", kind, slots, attempts.Load())
			}
		})
	}
}

// A program's read fails after a timeout without progress, or at the timeout that the user has set.
func TestProgramFails(t *testing.T) {
	refuse := func(context.Context, chunkcache.Object) error { return objstore.ErrTransient }
	for name, tc := range map[string]struct {
		fetch       func(context.Context, chunkcache.Object) error
		silentAfter time.Duration // 0 if the store keeps delivering
		timeout     time.Duration
		want        time.Duration
	}{
		"an outage":             {hang, -time.Hour, 0, defaultTimeout},
		"a late outage":         {hang, time.Minute, 0, time.Minute + defaultTimeout},
		"its object is refused": {refuse, 0, 0, defaultTimeout},
		"the user's timeout":    {hang, 0, 5 * time.Second, 5 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			cache := &fakeCache{fetch: tc.fetch}
			if tc.silentAfter != 0 {
				cache.silent = began.Add(tc.silentAfter)
			}
			p := newPolicy(t, layout.Generic, func(o *Options) { o.Cache, o.Timeout = cache, tc.timeout })

			err := p.Read(otherProgram(t), request(new(Segment)))
			late := time.Since(began) - tc.want
			if !errors.Is(err, ErrUnavailable) || errors.Is(err, ErrBusy) || late < 0 || late > time.Second {
				t.Errorf("%s: %v after %v", name, err, time.Since(began))
			}
		})
	}
}

// Beyond the backlog's limit, read-ahead fails first. Other READs fail only if the store is silent, and no
// more than necessary.
func TestExcessFails(t *testing.T) {
	for name, tc := range map[string]struct {
		readAhead, needed, wantReadAhead, wantNeeded int
		silent                                       bool
	}{
		"at the limit":          {256, 256, 0, 0, true},
		"too much read-ahead":   {600, 0, 88, 0, false},
		"displaced":             {512, 256, 256, 0, false},
		"too many of both":      {100, 600, 100, 88, true},
		"a store that delivers": {100, 600, 100, 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			cache := &fakeCache{fetch: after(5 * time.Second)}
			if tc.silent {
				cache.silent = time.Now()
			}
			p := newPolicy(t, layout.Generic, func(o *Options) { o.Cache = cache })
			var hidden, visible atomic.Int32
			var reads sync.WaitGroup
			read := func(size int) {
				switch err := p.Read(otherProgram(t), Request{Segment: new(Segment), Buf: make([]byte, size)}); {
				case errors.Is(err, ErrReadAhead):
					hidden.Add(1)
				case errors.Is(err, ErrBacklog):
					visible.Add(1)
				case err != nil:
					t.Error(err)
				}
			}

			for range tc.readAhead {
				reads.Go(func() { read(2 * p.pageSize) })
			}
			synctest.Wait()
			for range tc.needed {
				reads.Go(func() { read(p.pageSize) })
			}
			reads.Wait()

			if int(hidden.Load()) != tc.wantReadAhead || int(visible.Load()) != tc.wantNeeded || p.Backlog.all != 0 {
				t.Errorf("%s: %d READs of read-ahead and %d others have failed, and %d are left", name, hidden.Load(), visible.Load(), p.Backlog.all)
			}
		})
	}
}

// A timeout behind the bandwidth limit is not blamed on the store.
func TestProgramBehindTheBandwidthLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache := &fakeCache{fetch: hang, throttled: true}
		p := newPolicy(t, layout.Generic, func(o *Options) { o.Cache, o.Timeout = cache, 5*time.Second })
		if err := p.Read(otherProgram(t), request(new(Segment))); !errors.Is(err, ErrBandwidth) {
			t.Error(err)
		}
	})
}
