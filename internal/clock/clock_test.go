package clock

import (
	"testing"
	"time"
)

const (
	day  = 24 * time.Hour
	year = 365 * day
)

// world has the true time, and the errors of the machine's clock and the store's.
type world struct {
	*Clock
	t                    *testing.T
	elapsed              time.Duration
	machineOff, storeOff time.Duration
}

func newWorld(t *testing.T, machineOff, storeOff time.Duration) *world {
	w := &world{t: t, machineOff: machineOff, storeOff: storeOff}
	w.Clock = New(func() (time.Time, time.Duration) { return w.now().Add(w.machineOff), w.elapsed })
	return w
}

func (w *world) now() time.Time { return time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC).Add(w.elapsed) }

// heartbeat lets time pass, and compares the clocks.
func (w *world) heartbeat(after time.Duration) {
	w.elapsed += after
	w.CompareWithStore(w.now().Add(w.storeOff), 0)
}

// want checks the errors of the three times, and the status.
func (w *world) want(earliest, now, latest time.Duration, status Status) {
	w.t.Helper()
	got := [3]time.Duration{w.Earliest().Sub(w.now()), w.Now().Sub(w.now()), w.Latest().Sub(w.now())}
	if want := [3]time.Duration{earliest, now, latest}; got != want || w.Status() != status {
		w.t.Errorf("got %v and %+v, want %v and %+v", got, w.Status(), want, status)
	}
}

func forEachError(t *testing.T, test func(*testing.T, time.Duration)) {
	for _, by := range []time.Duration{90 * time.Second, 2 * time.Hour, 8 * day, 60 * year} {
		t.Run(by.String(), func(t *testing.T) { test(t, by) })
		t.Run((-by).String(), func(t *testing.T) { test(t, -by) })
	}
}

func TestMachineSteps(t *testing.T) {
	forEachError(t, func(t *testing.T, by time.Duration) {
		w := newWorld(t, 0, 0)
		w.heartbeat(0)
		w.want(0, 0, 0, Status{})

		w.machineOff = by
		w.want(min(by, 0), 0, 0, Status{Skew: by, Step: by})
		w.heartbeat(day) // the store never confirms the step
		w.want(min(by, 0), 0, 0, Status{Skew: by})

		w.machineOff = 0
		w.want(0, 0, 0, Status{})
	})
}

func TestStoreSteps(t *testing.T) {
	forEachError(t, func(t *testing.T, by time.Duration) {
		w := newWorld(t, 0, 0)
		w.heartbeat(0)
		w.want(0, 0, 0, Status{})

		w.storeOff = by
		w.heartbeat(day)
		w.want(min(by, 0), 0, max(by, 0), Status{Skew: -by})

		w.storeOff = 0
		w.heartbeat(time.Minute)
		w.want(0, 0, 0, Status{})
	})
}

func TestWrongAtStartup(t *testing.T) {
	forEachError(t, func(t *testing.T, by time.Duration) {
		w := newWorld(t, by, 0)
		if !w.Earliest().IsZero() {
			t.Errorf("things expire at %v before the store's time is known", w.Earliest())
		}
		w.heartbeat(0)
		w.want(min(by, 0), 0, max(by, 0), Status{Skew: by})
		w.machineOff = 0
		w.want(0, 0, 0, Status{})

		w = newWorld(t, 0, by)
		w.heartbeat(0)
		w.want(min(by, 0), by, max(by, 0), Status{Skew: -by})
		w.storeOff = 0
		w.heartbeat(time.Minute)
		w.want(0, 0, 0, Status{})

		w = newWorld(t, by, 0) // NTP corrects the clock before the network reaches the store
		w.machineOff = 0
		w.heartbeat(time.Second)
		w.want(0, 0, 0, Status{})
	})
}

func TestStoreOnSameMachine(t *testing.T) {
	forEachError(t, func(t *testing.T, by time.Duration) {
		w := newWorld(t, 0, 0)
		w.heartbeat(0)

		w.machineOff, w.storeOff = by, by
		w.heartbeat(0)
		w.heartbeat(SettleTime - time.Second)
		w.want(min(by, 0), 0, max(by, 0), Status{Step: by})

		w.heartbeat(time.Second)
		w.want(by, by, by, Status{})
	})
}

func TestSmallDifferences(t *testing.T) {
	w := newWorld(t, 0, 50*time.Second)
	w.heartbeat(0)
	w.want(0, 0, 0, Status{})

	w.CompareWithStore(w.now().Add(-5*time.Minute), 5*time.Minute) // a slow request
	w.want(0, 0, 0, Status{})

	w.machineOff = -30 * time.Second // too small for a warning, but it would reorder
	w.want(w.machineOff, 0, 0, Status{})
}

func TestDeadline(t *testing.T) {
	w := newWorld(t, 0, 0)
	due := w.now().Add(day)
	check := func(want time.Duration) {
		t.Helper()
		before := time.Now()
		got := w.Deadline(due)
		if got.Before(before.Add(want)) || got.After(time.Now().Add(want)) {
			t.Errorf("the deadline is in %v, not %v", got.Sub(before), want)
		}
	}
	check(time.Second)
	w.heartbeat(0)
	check(day)
	w.machineOff = -year
	check(time.Minute)
}

func TestSystem(t *testing.T) {
	before := time.Now()
	wall, monotonic := System()
	if wall.Before(before) || monotonic <= 0 {
		t.Errorf("System returns %v and %v", wall, monotonic)
	}
}

// StoreTime is never ahead of the store, also if the machine's clock nearly agrees with it, or steps.
func TestStoreTime(t *testing.T) {
	w := newWorld(t, Tolerance/2, 0)
	began, probes := w.now(), 0
	want := func(behind time.Duration, wantProbes int) {
		t.Helper()
		now, first, err := w.StoreTime(func() (time.Time, error) {
			probes++
			return w.now(), nil
		})
		if err != nil || w.now().Sub(now) != behind || !first.Equal(began) || probes != wantProbes {
			t.Errorf("at %v: got %v, %v and %v after %d probes", w.now(), now, first, err, probes)
		}
	}
	want(0, 1)

	w.elapsed += maxExtrapolation
	w.machineOff = day
	want(0, 1)

	w.CompareWithStore(w.now().Add(-time.Second), time.Minute) // a slow request
	w.elapsed += maxExtrapolation
	want(time.Second, 1)

	w.elapsed += time.Second
	want(0, 2)
}
