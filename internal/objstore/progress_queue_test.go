package objstore_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/stall"
)

// The wait for a slot of the limiter does not count as a time without progress.
func TestQueueingIsNoStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bare := sim.New(sim.Options{})
		put(t, bare, "k", []byte("0123456789"))
		s := objstore.WithLimiter(bare, &objstore.Limiter{}, objstore.Ordinary)
		bare.SetHook(failing("head", 1, objstore.ErrThrottled))
		_ = call(t.Context(), s, "head") // leaves one slot

		other, err := s.GetRange(t.Context(), "k", 0, 10)
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Hour, func() { other.Close() })

		began := time.Now()
		ctx, cancel := stall.WithTimeout(t.Context(), time.Second, stall.MinRate)
		defer cancel()
		if err := call(ctx, s, "put"); err != nil || time.Since(began) != time.Hour {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}
