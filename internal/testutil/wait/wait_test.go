package wait

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestUntil(t *testing.T) {
	never := func(time.Duration) (bool, error) { return false, nil }
	for _, c := range []struct {
		name, scale string
		cancelAfter time.Duration
		done        func(waited time.Duration) (bool, error)
		want        error
		takes       time.Duration
	}{
		{"true at once", "", time.Hour, func(time.Duration) (bool, error) { return true, nil }, nil, 0},
		{"true later", "", time.Hour, func(d time.Duration) (bool, error) { return d >= time.Minute, nil }, nil, time.Minute},
		{"error", "", time.Hour, func(time.Duration) (bool, error) { return false, io.EOF }, io.EOF, 0},
		{"timeout", "", time.Hour, never, ErrTimeout, 3 * time.Minute},
		{"scaled timeout", "0.5", time.Hour, never, ErrTimeout, 90 * time.Second},
		{"canceled", "", time.Second, never, context.DeadlineExceeded, time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv(ScaleVariable, c.scale)
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), c.cancelAfter)
				defer cancel()
				start := time.Now()
				err := Until(ctx, func() (bool, error) { return c.done(time.Since(start)) })
				took := time.Since(start)
				if !errors.Is(err, c.want) || took < c.takes || took > c.takes+2*maxInterval {
					t.Errorf("got %v after %v, want %v after %v", err, took, c.want, c.takes)
				}
			})
		})
	}
}

func TestExpensiveCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		checks := 0
		err := Within(t.Context(), 400*time.Millisecond, func() (bool, error) {
			checks++
			time.Sleep(50 * time.Millisecond)
			return false, nil
		})
		if !errors.Is(err, ErrTimeout) || checks != 5 {
			t.Errorf("got %v after %d checks, want a timeout after 5", err, checks)
		}
	})
}

func TestInvalidScale(t *testing.T) {
	for _, scale := range []string{"0", "-1", "NaN", "Inf", "twice"} {
		t.Run(scale, func(t *testing.T) {
			t.Setenv(ScaleVariable, scale)
			defer func() {
				if recover() == nil {
					t.Error("Timeout accepted the scale")
				}
			}()
			Timeout()
		})
	}
}
