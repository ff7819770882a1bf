package stall

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

// The work of a nested context postpones the end of the outer one.
func TestEnd(t *testing.T) {
	const timeout = 10 * time.Second
	for name, c := range map[string]struct {
		work func(context.Context)
		want time.Duration
	}{
		"nothing": {func(context.Context) {}, timeout},
		"a pause": {func(ctx context.Context) {
			time.Sleep(time.Second)
			defer Pause(ctx)()
			time.Sleep(time.Hour)
		}, time.Hour + timeout},
		"a small upload": {func(ctx context.Context) {
			_, _ = Source(ctx, bytes.NewReader(make([]byte, MinRate))).ReadAt(make([]byte, MinRate), 0)
		}, timeout + time.Second},
		"a large upload": {func(ctx context.Context) {
			_, _ = Source(ctx, bytes.NewReader(make([]byte, 1<<20))).ReadAt(make([]byte, 1<<20), 0)
		}, timeout + drainTime},
		"a download with a slow reader": {func(ctx context.Context) {
			time.Sleep(time.Second)
			body := Download(ctx, io.NopCloser(bytes.NewReader(make([]byte, 1<<20))))
			defer body.Close()
			time.Sleep(time.Hour)
			_, _ = io.Copy(io.Discard, body)
		}, time.Second + time.Hour + timeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				outer, cancel := WithTimeout(t.Context(), timeout, MinRate)
				defer cancel()
				inner, cancel := WithTimeout(outer, 24*time.Hour, MinRate)
				defer cancel()

				began := time.Now()
				c.work(inner)
				<-inner.Done()
				if took := time.Since(began); took != c.want || !errors.Is(inner.Err(), context.DeadlineExceeded) {
					t.Errorf("%v after %v, want %v", inner.Err(), took, c.want)
				}
			})
		})
	}
}
