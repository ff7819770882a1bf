package ownership

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// With sync.OnceValue, the bubble's clock would stand still while the callers wait.
func TestOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refusal, calls := errors.New("not the owner"), 0
		check := Once(func() error {
			calls++
			time.Sleep(time.Second)
			return refusal
		})

		var callers sync.WaitGroup
		for range 3 {
			callers.Go(func() {
				if err := check(); !errors.Is(err, refusal) {
					t.Errorf("a caller got %v", err)
				}
			})
		}
		callers.Wait()
		if calls != 1 {
			t.Errorf("the check has run %d times", calls)
		}
	})
}
