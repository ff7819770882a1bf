package objstore_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// throttleEverySecondRequest makes s throttle the first attempt of every request. It fails the test
// if a request arrives before Retry-After has passed.
func throttleEverySecondRequest(t *testing.T, s *sim.Store, retryAfter time.Duration) {
	var throttled bool
	var until time.Time
	s.SetHook(func(_ context.Context, op, key string) error {
		if op == "read" || (strings.HasSuffix(key, "-bad") && op == "delete") {
			return nil // a later hook call of the same request
		}
		if time.Now().Before(until) {
			t.Errorf("%s %s is %v too early", op, key, time.Until(until))
		}
		if throttled = !throttled; !throttled {
			return nil
		}
		until = time.Now().Add(retryAfter)
		return objstore.WithRetryAfter(objstore.ErrThrottled, retryAfter)
	})
}

func TestProbeRetriesThrottledRequests(t *testing.T) {
	for _, retryAfter := range []time.Duration{0, time.Second, 5 * time.Second, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			s := sim.New(sim.Options{})
			throttleEverySecondRequest(t, s, retryAfter)
			r, err := objstore.Probe(t.Context(), s, "p")
			want := objstore.Features{EnforcesChecksum: true, ReturnsChecksum: true, ConditionalPut: true, Metadata: true}
			if err != nil || r.Features != want || len(s.Keys()) > 0 {
				t.Errorf("Retry-After %v: %+v, %v, left behind: %q", retryAfter, r.Features, err, s.Keys())
			}
		})
	}
}

// Commands give up on an unreachable store after their Patience timeout. A store that names a time
// to retry is not unreachable.
func TestRetryAfterOutlastsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sim.New(sim.Options{})
		retrying := objstore.WithRetry(s, objstore.RetryOptions{Patience: 10 * time.Second})
		throttleEverySecondRequest(t, s, time.Minute)
		if _, err := retrying.List(t.Context(), "", "", objstore.ListOptions{}); err != nil {
			t.Error(err)
		}
		throttleEverySecondRequest(t, s, time.Hour)
		_, err := retrying.List(t.Context(), "", "", objstore.ListOptions{})
		if !errors.Is(err, objstore.ErrThrottled) || !strings.Contains(err.Error(), "Retry-After is 1h") {
			t.Errorf("a wait beyond the deadline: %v", err)
		}
	})
}

func TestProbeOutlastsOneHungRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, hung := sim.New(sim.Options{}), false
		s.SetHook(func(ctx context.Context, op, _ string) error {
			if op == "head" && !hung {
				hung = true
				<-ctx.Done()
			}
			return ctx.Err()
		})
		if _, err := objstore.Probe(t.Context(), s, "p"); err != nil {
			t.Error(err)
		}
	})
}
