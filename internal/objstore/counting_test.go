package objstore_test

import (
	"errors"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

func TestLimits(t *testing.T) {
	exceeded := errors.New("exceeded")
	for name, tc := range map[string]struct {
		requests, bytes int64
		admitted        int
	}{
		"no limit":                {0, 0, 5},
		"requests":                {3, 0, 3},
		"listed keys and a range": {0, 6, 2},
		"exactly at both limits":  {5, 7, 5},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			s := &objstore.Counting{Store: sim.New(sim.Options{}), MaxRequests: tc.requests, MaxBytes: tc.bytes, Exceeded: exceeded}

			_, putErr := s.Put(ctx, "d/k", objstore.BytesBody([]byte("data")), objstore.PutOptions{})
			_, listErr := s.List(ctx, "d/", "", objstore.ListOptions{})
			body, getErr := s.GetRange(ctx, "d/k", 0, 4)
			if getErr == nil {
				body.Close()
			}
			_, headErr := s.Head(ctx, "d/k")
			deleteErr := s.Delete(ctx, "d/k")

			for i, err := range []error{putErr, listErr, getErr, headErr, deleteErr} {
				var want error
				if i >= tc.admitted {
					want = exceeded
				}
				if !errors.Is(err, want) {
					t.Errorf("request %d: got %v, want %v", i, err, want)
				}
			}
			if s.Requests() != 5 {
				t.Errorf("counted %d requests, want 5", s.Requests())
			}
		})
	}
}
