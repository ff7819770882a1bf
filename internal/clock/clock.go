// Package clock keeps one wrong clock from reordering or deleting what a mount stores. It also
// has the wait and the backoff between retries.
//
// A mount has three clocks: the machine's, the store's, and a monotonic one that never steps. A
// [Clock] dates everything by the monotonic one. It sets that to the store's time at first, and
// adjusts it only when the two others agree, and the machine's has not stepped for [SettleTime]. The
// delay is needed because the store may run on this machine, and then confirms every step.
//
// For example, with the machine's clock two hours ahead at noon, [Clock.Now] and [Clock.Earliest]
// both return 12:00. With the machine's clock two hours behind, they return 12:00 and 10:00.
package clock

import (
	"cmp"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

const (
	// Tolerance is by how much two clocks may differ and still agree.
	Tolerance = time.Minute
	// SettleTime is how long a step of the machine's clock is not trusted.
	SettleTime = time.Hour
	// minStep is the least change that counts as a step. A smaller one is followed at once.
	minStep = 2 * time.Second
	// maxExtrapolation is how long [Clock.StoreTime] uses one reading of the store's clock.
	maxExtrapolation = time.Hour
)

// A Source reads the machine's clock, and the time since any fixed moment by a clock that never steps.
type Source func() (wall time.Time, monotonic time.Duration)

// System is the [Source] of this machine. Its monotonic clock continues during a suspend.
func System() (time.Time, time.Duration) {
	var boot unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &boot) // it fails only for an unknown clock
	return time.Now(), time.Duration(boot.Nano())
}

// Process returns a [Source] with Go's monotonic clock.
func Process() Source {
	began := time.Now()
	return func() (time.Time, time.Duration) { return time.Now(), time.Since(began) }
}

// Clock is the time of one mount. Its methods may be called in parallel. A nil Clock trusts the
// machine's clock, and supports all methods but CompareWithStore.
type Clock struct {
	source Source
	origin time.Time // the machine's time at the monotonic time 0, as of the first reading

	mu        sync.Mutex    // guards the fields below
	monotonic time.Duration // at the last reading
	// These say by how much each clock is ahead of origin plus monotonic.
	machine, store, trusted time.Duration

	compared  bool          // store is set
	confirmed bool          // the machine's clock has agreed with the store's at some time
	settled   time.Duration // the monotonic time from which the machine's last step is trusted
	step      time.Duration // see [Status]

	// These are the store's own readings. Unlike store, they are not fitted to the machine's clock.
	first, last time.Time
	lastAt      time.Duration // the monotonic time by which the store's clock had reached last
}

// New returns a clock by which nothing expires before the first [Clock.CompareWithStore].
func New(source Source) *Clock {
	wall, monotonic := source()
	return &Clock{source: source, origin: wall.Round(0).Add(-monotonic)}
}

func agree(a, b time.Duration) bool { return (a - b).Abs() <= Tolerance }

// read updates the state, and returns the machine's time. The caller holds c.mu.
func (c *Clock) read() (wall time.Time) {
	wall, c.monotonic = c.source()
	machine := wall.Sub(c.origin.Add(c.monotonic))

	if (machine - c.machine).Abs() >= minStep {
		c.settled = c.monotonic + SettleTime
		if !agree(machine, c.trusted) {
			c.step = machine - c.trusted
		}
	} else if c.monotonic >= c.settled {
		c.step = 0
	}
	c.machine = machine

	bothAgree := c.compared && agree(machine, c.store)
	c.confirmed = c.confirmed || bothAgree
	isSettled := bothAgree && c.monotonic >= c.settled
	if isSettled || (machine-c.trusted).Abs() < minStep {
		c.trusted = machine
	}
	return wall
}

// CompareWithStore notes the store's time of an object that was written at most maxAge ago.
func (c *Clock) CompareWithStore(stored time.Time, maxAge time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.read()
	c.last, c.lastAt = stored, c.monotonic

	// Assume the age that fits best, so that a slow request is not taken for a wrong clock.
	least := stored.Sub(c.origin.Add(c.monotonic))
	c.store = min(max(c.machine, least), least+maxAge)
	if agree(c.store, c.machine) {
		c.store = c.machine
	}

	if !c.compared { // an earlier step was probably the first synchronization after the boot
		c.compared = true
		c.first = stored
		c.trusted = c.store
		c.settled, c.step = 0, 0
	}
}

// StoreTime returns a time that the store's clock has reached, by which the age of an object is never
// too high, and the first reading of that clock. The machine's clock has no effect on either. StoreTime
// calls probe for a new reading unless it has a recent one.
func (c *Clock) StoreTime(probe func() (time.Time, error)) (now, first time.Time, err error) {
	if c == nil {
		now, err = probe()
		return now, now, err
	}

	now, first, isRecent := c.extrapolate()
	if isRecent {
		return now, first, nil
	}

	began := time.Now()
	stored, err := probe()
	if err != nil {
		return time.Time{}, time.Time{}, err
	}
	c.CompareWithStore(stored, time.Since(began))
	return stored, cmp.Or(first, stored), nil
}

func (c *Clock) extrapolate() (now, first time.Time, isRecent bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.read()
	age := c.monotonic - c.lastAt
	return c.last.Add(age), c.first, c.compared && age <= maxExtrapolation
}

// time returns the time by the clock that choose selects. It calls choose with c.mu held. If that is
// the machine's clock, the result keeps its monotonic reading.
func (c *Clock) time(choose func() time.Duration) time.Time {
	if c == nil {
		return time.Now()
	}
	c.mu.Lock()
	defer c.mu.Unlock()

	wall := c.read()
	if correction := choose() - c.machine; correction != 0 {
		return wall.Round(0).Add(correction)
	}
	return wall
}

// Now returns the date of something that is ordered by its time, such as a recovery point.
func (c *Clock) Now() time.Time { return c.time(func() time.Duration { return c.trusted }) }

// Latest returns the date of something that expires, such as a removed segment. It is the latest time
// that it may be.
func (c *Clock) Latest() time.Time {
	return c.time(func() time.Duration {
		if !c.confirmed {
			return max(c.trusted, c.store, c.machine)
		}
		return max(c.trusted, c.store)
	})
}

// Earliest returns the time that all clocks have reached. Nothing may expire by a later one. It is
// zero until the store's time is known.
func (c *Clock) Earliest() time.Time {
	known := true
	earliest := c.time(func() time.Duration {
		known = c.compared
		return min(c.trusted, c.store, c.machine)
	})
	if !known {
		return time.Time{}
	}
	return earliest
}

// Deadline returns when, by [time.Now], to check whether [Clock.Earliest] has reached a time. The
// result is earlier while a clock is wrong, because that may be corrected at any moment.
func (c *Clock) Deadline(t time.Time) time.Time {
	earliest := c.Earliest()
	wait := t.Sub(earliest)
	switch {
	case earliest.IsZero():
		wait = time.Second
	case c.Status() != Status{}:
		wait = min(wait, time.Minute)
	}
	return time.Now().Add(wait)
}

// Status says which clock is wrong. The zero value means that none is.
type Status struct {
	// Skew is by how much the machine's clock is ahead of the store's, or 0 if they agree.
	Skew time.Duration
	// Step is by how much the machine's clock has stepped forward, until it has settled.
	Step time.Duration
}

// Status returns the current status.
func (c *Clock) Status() (s Status) {
	if c == nil {
		return s
	}
	c.mu.Lock()
	defer c.mu.Unlock()

	c.read()
	s.Step = c.step
	if c.compared && !agree(c.machine, c.store) {
		s.Skew = c.machine - c.store
	}
	return s
}

// Ping acquires and releases the clock's lock, for a liveness probe.
func (c *Clock) Ping() {
	if c != nil {
		linux.PingLocks(&c.mu)
	}
}

// NotAfter returns t, or limit if t is more than [Tolerance] later. A reader limits the date in an object
// by the store's time of that object. An earlier date proves nothing, because the object may be a copy.
func NotAfter(t, limit time.Time) time.Time {
	if t.Sub(limit) > Tolerance {
		return limit
	}
	return t
}
