package clock

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()

		for _, step := range []struct {
			wait, took time.Duration
			completed  bool
		}{
			{time.Second, time.Second, true},
			{time.Hour, 2 * time.Second, false},
			{0, 0, false},
		} {
			began := time.Now()
			completed := Sleep(ctx, step.wait)
			if took := time.Since(began); completed != step.completed || took != step.took {
				t.Errorf("got %t after %s, want %+v", completed, took, step)
			}
		}
	})
}
