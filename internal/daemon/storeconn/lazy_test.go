package storeconn

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// If opening the store hangs, each call still returns when its context ends.
func TestLateStoreThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		comes := make(chan struct{})
		var tries atomic.Int64
		l := newLazyStore(func(context.Context) (objstore.Store, error) {
			tries.Add(1)
			<-comes // ignores the context, like a hang in the kernel
			return sim.New(sim.Options{}), nil
		})
		request := func(limit time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			_, err := l.List(ctx, "", "", objstore.ListOptions{})
			return err
		}
		began := time.Now()
		responses := make(chan error)
		for range 2 {
			go func() { responses <- request(time.Second) }()
		}
		for range 2 {
			if err := <-responses; !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v", err)
			}
		}
		if took := time.Since(began); took != time.Second {
			t.Errorf("it took %v", took)
		}
		go func() { responses <- request(time.Minute) }()
		synctest.Wait()
		close(comes)
		if err := <-responses; err != nil || tries.Load() != 1 {
			t.Errorf("%v after %d tries", err, tries.Load())
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
}

// Close cancels an attempt in flight and waits for it. No attempt follows.
func TestLateStoreIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ended atomic.Bool
		l := newLazyStore(func(ctx context.Context) (objstore.Store, error) {
			<-ctx.Done()
			ended.Store(true)
			return nil, ctx.Err()
		})
		response := make(chan error)
		go func() {
			_, err := l.Head(t.Context(), "k")
			response <- err
		}()
		synctest.Wait()
		if err := l.Close(); err != nil || !ended.Load() {
			t.Errorf("%v, the try has ended: %v", err, ended.Load())
		}
		for range 2 {
			if err := <-response; !errors.Is(err, objstore.ErrTransient) {
				t.Errorf("got %v", err)
			}
			go func() {
				_, err := l.Head(t.Context(), "k")
				response <- err
			}()
		}
		<-response
	})
}
