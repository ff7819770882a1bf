package logging

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPerKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewKeyLimiter[string](time.Minute)
		if !p.Allow("a") || !p.Allow("b") {
			t.Error("the first line of a key is suppressed")
		}

		time.Sleep(time.Minute - 1)
		if p.Allow("a") {
			t.Error("a second line within the interval is allowed")
		}

		time.Sleep(time.Nanosecond)
		if !p.Allow("a") || len(p.logged) != 1 {
			t.Errorf("after the interval, the keys are %v", p.logged)
		}
	})
}
