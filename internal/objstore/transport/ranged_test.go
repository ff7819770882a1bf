package transport

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"
)

// A read fails after its context has ended, even if all bytes have already arrived.
func TestReadAfterTheEnd(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	r, err := Range{Key: "k", Len: 5, Stall: time.Minute}.Open(ctx, func(context.Context) (io.ReadCloser, error) {
		return io.NopCloser(strings.NewReader("bytes")), nil
	})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if _, err := io.ReadFull(r, make([]byte, 2)); err != nil {
		t.Fatal(err)
	}
	cancel()
	for range 2 {
		if n, err := r.Read(make([]byte, 3)); n > 0 || !errors.Is(err, context.Canceled) {
			t.Errorf("%d bytes, %v", n, err)
		}
	}
}
