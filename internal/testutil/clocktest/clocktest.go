// Package clocktest simulates a machine whose clock is wrong.
package clocktest

import (
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/clock"
)

// Machine is a clock that differs from [time.Now] by a settable amount. The zero value is correct.
type Machine struct{ ahead atomic.Int64 }

// Set makes the clock step to a time that is ahead of the true one.
func (m *Machine) Set(ahead time.Duration) { m.ahead.Store(int64(ahead)) }

// Ahead returns the argument of the last Set.
func (m *Machine) Ahead() time.Duration { return time.Duration(m.ahead.Load()) }

// NewClock returns the clock of a daemon that starts now.
func (m *Machine) NewClock() *clock.Clock {
	began := time.Now()
	return clock.New(func() (time.Time, time.Duration) {
		now := time.Now()
		return now.Round(0).Add(m.Ahead()), now.Sub(began)
	})
}

// ComparedClock is like NewClock, after the first heartbeat to a store whose clock is correct.
func (m *Machine) ComparedClock() *clock.Clock {
	c := m.NewClock()
	c.CompareWithStore(time.Now(), 0)
	return c
}
