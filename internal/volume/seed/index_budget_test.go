package seed

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// The preparation for which the broker waits stays within the budget, but waits neither for the queue
// of an attach nor for its copies and rebuilds.
func TestUrgentReservation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewIndexBudget(10)
		keep := func(release func(), err error, d time.Duration) {
			if err != nil {
				t.Error(err)
				return
			}
			time.Sleep(d)
			release()
		}
		var attach sync.WaitGroup
		defer attach.Wait()
		for range 100 {
			attach.Go(func() {
				release, err := b.ReserveLong(t.Context(), 5)
				keep(release, err, time.Hour)
			})
		}
		synctest.Wait()
		for range 100 {
			attach.Go(func() {
				release, err := b.Reserve(t.Context(), 1000, nil)
				keep(release, err, time.Second)
			})
		}
		synctest.Wait()
		urgent := make(chan struct{})
		time.AfterFunc(time.Millisecond, func() { close(urgent) })
		began := time.Now()
		release, err := b.Reserve(t.Context(), 5, urgent)
		keep(release, err, 0)
		if waited := time.Since(began); waited != time.Millisecond {
			t.Errorf("waited for %s", waited)
		}
	})
}
