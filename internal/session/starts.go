package session

import (
	"math"
	"time"
)

const (
	startsAt  = 1600
	startSize = 32
	// maxStarts is how many starts the table has room for. A mount usually has one broker.
	maxStarts = 8
)

// A Start is the start of a broker: one of its processes, and until when its reads must not fail.
type Start struct {
	PID   uint32
	Born  uint64    // when the process began, in clock ticks since boot: field 22 of /proc/PID/stat
	Until time.Time // zero: the broker has started
	Since time.Time // when the start began; zero: not known, or the broker has started
}

// Starts returns all starts in the table.
func (t *Table) Starts() []Start {
	t.mu.Lock()
	defer t.mu.Unlock()
	var all []Start
	for i := range maxStarts {
		at := startsAt + i*startSize
		if pid := t.get64(at); pid != 0 {
			s := Start{PID: uint32(pid), Born: t.get64(at + 8)}
			s.Until, s.Since = t.time(at+16), t.time(at+24)
			all = append(all, s)
		}
	}
	return all
}

// SetStart adds a start, or replaces that of the same process. It reports false if the table has no room for it.
func (t *Table) SetStart(s Start) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	at, ok := t.findStart(s)
	if !ok {
		if at, ok = t.findStart(Start{}); !ok {
			return false
		}
		t.set64(at+8, s.Born)
	}
	t.setTime(at+24, s.Since)
	t.setTime(at+16, s.Until)
	t.set64(at, uint64(s.PID)) // publishes a new start
	return true
}

// time returns the time at an offset, which is in nanoseconds since 1970. 0 is the zero Time.
func (t *Table) time(at int) time.Time {
	if ns := t.get64(at); ns != 0 {
		return time.Unix(0, int64(ns))
	}
	return time.Time{}
}

func (t *Table) setTime(at int, when time.Time) {
	if when.IsZero() {
		t.set64(at, 0)
		return
	}
	t.set64(at, uint64(when.UnixNano()))
}

// DropStart removes the start of a process.
func (t *Table) DropStart(s Start) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if at, ok := t.findStart(s); ok {
		t.set64(at+24, 0) // the first released version does not set it when it uses the place again
		t.set64(at, 0)
	}
}

// findStart returns the offset of the start of the same process. For the zero Start it returns that of a free place.
func (t *Table) findStart(s Start) (at int, ok bool) {
	for i := range maxStarts {
		at := startsAt + i*startSize
		if t.get64(at) == uint64(s.PID) && (s.PID == 0 || t.get64(at+8) == s.Born) {
			return at, true
		}
	}
	return 0, false
}

func (t *Table) checkStarts() error {
	for i := range maxStarts {
		at := startsAt + i*startSize
		if pid, until, since := t.get64(at), t.get64(at+16), t.get64(at+24); pid > math.MaxUint32 || until > math.MaxInt64 || since > math.MaxInt64 {
			return damaged("broker startup %d: process %d, until %d, since %d", i, pid, until, since)
		}
	}
	return nil
}
