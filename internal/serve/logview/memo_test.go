package logview

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const valueSize = 1000

// counted is a cache for two values, whose loads take a second.
type counted struct {
	*memo[string, string]
	loads atomic.Int64
}

func newCounted(t *testing.T) *counted {
	c := &counted{memo: newMemo[string, string](2 * (valueSize + entryCost))}
	t.Cleanup(c.Close)
	return c
}

func (c *counted) get(ctx context.Context, key string) (string, error) {
	return c.Get(ctx, key, valueSize, func(context.Context) (string, int64, error) {
		c.loads.Add(1)
		time.Sleep(time.Second)
		if key == "bad" {
			return "", 0, errors.ErrUnsupported
		}
		return key, valueSize, nil
	})
}

func TestLoadOutlivesItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCounted(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second/2)
		defer cancel()
		if _, err := c.get(ctx, "a"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
		if value, err := c.get(t.Context(), "a"); value != "a" || c.loads.Load() != 1 {
			t.Errorf("got %q and %v after %d loads", value, err, c.loads.Load())
		}
	})
}

func TestErrorsAreNotKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCounted(t)
		for want := range int64(3) {
			if _, err := c.get(t.Context(), "bad"); err == nil || c.loads.Load() != want+1 {
				t.Errorf("got %v after %d loads", err, c.loads.Load())
			}
		}
	})
}

func TestValuesInUseStayForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCounted(t)
		began := time.Now()
		for _, key := range []string{"a", "b"} {
			go func() {
				for time.Since(began) < maxInUse {
					_, _ = c.get(t.Context(), key)
					time.Sleep(idleAfter / 2)
				}
			}()
		}
		synctest.Wait()

		_, err := c.get(t.Context(), "c")
		if took := time.Since(began); err != nil || took < maxInUse || c.loads.Load() != 3 {
			t.Errorf("got %v after %v and %d loads", err, took, c.loads.Load())
		}
	})
}

func TestReleasedValueGoesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCounted(t)
		for _, key := range []string{"a", "b", "a"} {
			_, _ = c.get(t.Context(), key)
		}
		c.Release("a")

		began := time.Now()
		for _, key := range []string{"c", "b"} {
			_, _ = c.get(t.Context(), key)
		}
		if took := time.Since(began); took != time.Second || c.loads.Load() != 3 {
			t.Errorf("took %v and %d loads", took, c.loads.Load())
		}
	})
}
