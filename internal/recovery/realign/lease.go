package realign

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
)

// The holder of a lease rewrites its object every renewInterval, and acts for leaseValid after the
// beginning of a write. Another command takes over after leaseTimeout, by the store's clock.
const (
	renewInterval = 2 * time.Second
	leaseValid    = 20 * time.Second
	leaseTimeout  = 30 * time.Second
)

var (
	errBusy      = errors.New("another `tierfs realign --yes` is running on this cluster; wait until it has ended")
	errLeaseLost = errors.New("the command could not renew its lease in the store in time")
)

// A lease excludes other commands without conditional writes: each one writes its own object, and
// proceeds only if a listing then shows no other.
type lease struct {
	store *bucket.Bucket
	key   string
	until atomic.Int64 // in Unix nanoseconds, because the monotonic clock stops during a suspend
}

// acquireLease waits until the lease of a killed command has expired. It fails if a lease is renewed.
func (o Options) acquireLease(ctx context.Context, prefix string) (*lease, error) {
	seen := map[string]time.Time{}
	for {
		l := &lease{store: o.Store, key: fmt.Sprintf("%s%016x", prefix, rand.Uint64())}
		others, err := l.claim(ctx, prefix)
		if err == nil && len(others) == 0 {
			return l, nil
		}
		l.release(ctx)
		if err != nil {
			return nil, fmt.Errorf("take the lease %s: %w", l.key, err)
		}
		if len(seen) == 0 {
			o.Step(fmt.Sprintf("waiting up to %v for the lease of another command to expire", leaseTimeout))
		}
		for _, other := range others {
			if before, known := seen[other.Key]; known && other.Modified.After(before) {
				return nil, errBusy
			}
			seen[other.Key] = other.Modified
		}
		if !clock.Sleep(ctx, renewInterval/2+rand.N(renewInterval)) {
			return nil, context.Cause(ctx)
		}
	}
}

// claim writes the lease, deletes the expired ones, and returns the others.
func (l *lease) claim(ctx context.Context, prefix string) (others []objstore.Info, err error) {
	l.until.Store(time.Now().Add(leaseValid).UnixNano())
	if err := l.renew(ctx); err != nil {
		return nil, err
	}
	var all []objstore.Info
	if err := bucket.PagerOf(l.store, prefix).Each(ctx, func(o objstore.Info) { all = append(all, o) }); err != nil {
		return nil, err
	}
	own := slices.IndexFunc(all, func(o objstore.Info) bool { return o.Key == l.key })
	if own < 0 {
		return nil, errors.New("the store does not list the object that it has just stored")
	}
	for i, o := range all {
		if all[own].Modified.Sub(o.Modified) > leaseTimeout {
			err = errors.Join(err, l.store.Delete(ctx, o.Key))
		} else if i != own {
			others = append(others, o)
		}
	}
	return others, err
}

// guard calls do with a context that ends with the lease. A lease that has ended stays so.
func (l *lease) guard(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithDeadlineCause(ctx, time.Unix(0, l.until.Load()), errLeaseLost)
	defer cancel()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return do(ctx)
}

func (l *lease) renew(ctx context.Context) error {
	began := time.Now()
	err := l.guard(ctx, func(ctx context.Context) error {
		return bucket.PutEnvelope(ctx, l.store, l.key, []byte("{}")) // a store with encryption refuses plain objects
	})
	if err == nil {
		l.until.Store(began.Add(leaseValid).UnixNano())
	}
	return err
}

// keep renews the lease until ctx ends, and then releases it.
func (l *lease) keep(ctx context.Context) {
	for clock.Sleep(ctx, renewInterval) {
		_ = l.renew(ctx) // guard reports a failure that lasts
	}
	l.release(ctx)
}

func (l *lease) release(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaseValid)
	defer cancel()
	_ = l.store.Delete(ctx, l.key) // the lease otherwise expires
}
