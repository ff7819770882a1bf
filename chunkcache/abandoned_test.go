package chunkcache

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

// outage makes every GET of a fixture wait until the returned function is called.
func outage(f *fixture) (over func()) {
	gate := make(chan struct{})
	f.store.before = func(ctx context.Context, _ get) error {
		select {
		case <-gate:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return func() { close(gate) }
}

// abandonRead starts a read and cancels it as soon as it is queued.
func (f *fixture) abandonRead(o Object, off, n int64) {
	f.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	before := f.Stats().Waiting
	go func() { done <- f.ReadAt(ctx, o, make([]byte, n), off) }()
	f.wantWaiting(before + 1)
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		f.t.Errorf("a reader that left: %v", err)
	}
}

func (f *fixture) queued() (n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for k := range fetch.NumClasses {
		n += len(f.sched.Queued(k))
	}
	return n
}

func readerComesFirst(t *testing.T) {
	f := newFixture(t, func(o *Options) { o.Concurrency = 1 })
	over := outage(f)
	for i := range 6 {
		o, _ := f.store.object(fmt.Sprint("k", i), 100<<10, 3000)
		f.abandonRead(o, 50<<10, 1000)
	}
	o, data := f.store.object("patient", 100<<10, 3000)
	done := make(chan struct{})
	go func() {
		defer close(done)
		f.read(o, data, 50<<10, 1000)
	}()
	f.wantWaiting(1)
	over()
	<-done
	f.waitForBackground()
	if gets := f.store.reset(); gets[1].key != o.Key { // the first GET was in flight
		t.Errorf("%v", gets)
	}
	f.consistent()
}
