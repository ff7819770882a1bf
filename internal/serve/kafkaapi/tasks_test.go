package kafkaapi

import (
	"context"
	"fmt"
	"strings"
	"testing"
)

// Package wire recovers from a panic only on the goroutine of the connection.
func TestPanicOfATaskReachesItsRequest(t *testing.T) {
	defer func() {
		if cause := fmt.Sprint(recover()); !strings.Contains(cause, "a bug") || !strings.Contains(cause, "tasks_test.go") {
			t.Errorf("got %q, want the task's panic with its stack", cause)
		}
	}()

	race := newRace(t.Context(), linger)
	defer race.end()
	race.run(make([]*slot, 2), func(context.Context, *slot) bool { panic("a bug") })
}
