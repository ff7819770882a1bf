package keystore

import (
	"context"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Refresh reads the keys from the store. It fails only if a request fails; see [Ring.Status].
func (r *Ring) Refresh(ctx context.Context) error {
	_, err := r.await(ctx, func() bool { return false })
	return err
}

// refresh is one reading of the store. Concurrent callers share it.
type refresh struct {
	done chan struct{}
	err  error // set before done is closed
}

// await waits until decided, which is called with the lock, returns true. It gives up after a
// refresh that began after the call, and then returns that refresh's error.
func (r *Ring) await(ctx context.Context, decided func() bool) (bool, error) {
	var f *refresh
	for finished, epoch := false, 0; ; {
		r.mu.Lock()
		ok := decided()
		changed := r.changed
		discarded := finished && epoch != r.epoch // a reload discards a refresh's result
		if !ok && (f == nil || discarded) {
			f = r.schedule()
			finished = false
			epoch = r.epoch
		}
		r.mu.Unlock()
		if ok {
			return true, nil
		} else if finished {
			return false, f.err
		}
		select {
		case <-ctx.Done():
			return false, fmt.Errorf("read the encryption keys: %w", context.Cause(ctx))
		case <-changed:
		case <-f.done:
			finished = true
		}
	}
}

const (
	// refreshSpacing is the minimum time between the beginnings of two refreshes.
	refreshSpacing = 250 * time.Millisecond
	refreshTimeout = identityTimeout + 30*time.Second
)

// schedule returns a refresh that has not begun yet. The caller has the lock.
func (r *Ring) schedule() *refresh {
	if r.next != nil {
		return r.next
	}
	f := &refresh{done: make(chan struct{})}
	f.err = r.life.Err()
	if f.err != nil {
		close(f.done)
		return f
	}
	r.next = f
	r.runs.Go(func() {
		defer close(f.done)
		f.err = r.exclusively(r.life, func() error {
			clock.Sleep(r.life, time.Until(r.began.Add(refreshSpacing)))
			r.began = time.Now()
			r.mu.Lock()
			r.next = nil
			r.mu.Unlock()
			timeout := fmt.Errorf("%w: reading the encryption keys timed out", objstore.ErrTransient)
			urgent := objstore.WithPriority(r.life, objstore.DiskPressure)
			ctx, cancel := context.WithTimeoutCause(urgent, refreshTimeout, timeout)
			defer cancel()
			_, err := r.load(ctx)
			return err
		})
	})
	return f
}

// exclusively runs do while no other refresh or edit runs.
func (r *Ring) exclusively(ctx context.Context, do func() error) error {
	select {
	case r.semaphore <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-r.semaphore }()
	return do()
}
