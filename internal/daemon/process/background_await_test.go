package process

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/metrics/status"
)

// A mount in the background warns only about the result of a request, or if no result arrives.
func TestAwaitStore(t *testing.T) {
	pending := status.Store{Error: storeconn.ErrNoResponseYet.Error()}
	for want, result := range map[string]status.Store{
		"":                                      {Reachable: true},
		"the store is unreachable: refused":     {Error: "refused"},
		"the store has not responded within 5s": pending,
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			got := awaitStore(t.Context(), func(context.Context, bool) (status.Status, error) {
				if time.Since(start) < time.Second {
					return status.Status{Store: pending}, nil
				}
				return status.Status{Store: result}, nil
			})
			if got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}
