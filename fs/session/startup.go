package session

import (
	"math"
	"time"
)

const (
	startupsAt  = 1600
	startupSize = 32
	// maxStartups is the number of broker startups that the table can store. A mount usually has one
	// broker.
	maxStartups = 8
)

// A Startup describes a broker startup: one of the broker's processes, and the time until which its
// reads must not fail.
type Startup struct {
	PID   uint32
	Born  uint64    // the process's start time in clock ticks: field 22 of /proc/PID/stat
	Until time.Time // zero once the startup has finished
	Since time.Time // when the startup began; zero if unknown or finished
}

// Starts returns all startups in the table.
func (t *Table) Starts() []Startup {
	t.mu.Lock()
	defer t.mu.Unlock()
	var all []Startup
	for i := range maxStartups {
		at := startupsAt + i*startupSize
		if pid := t.mem.get64(at); pid != 0 {
			s := Startup{PID: uint32(pid), Born: t.mem.get64(at + 8)}
			s.Until, s.Since = t.mem.time(at+16), t.mem.time(at+24)
			all = append(all, s)
		}
	}
	return all
}

// SetStart adds a startup, or replaces the startup of the same process. It returns false if the
// table is full.
func (t *Table) SetStart(s Startup) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	at, ok := t.findStartup(s)
	if !ok {
		if at, ok = t.findStartup(Startup{}); !ok {
			return false
		}
		t.mem.set64(at+8, s.Born)
	}
	t.mem.setTime(at+24, s.Since)
	t.mem.setTime(at+16, s.Until)
	t.mem.set64(at, uint64(s.PID)) // publishes a new entry
	return true
}

// DropStart removes the startup of a process.
func (t *Table) DropStart(s Startup) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if at, ok := t.findStartup(s); ok {
		t.mem.set64(at+24, 0) // older binaries do not set this field when they reuse the slot
		t.mem.set64(at, 0)
	}
}

// findStartup returns the offset of the entry for the same process as s. For the zero Startup it
// returns the offset of a free slot.
func (t *Table) findStartup(s Startup) (at int, ok bool) {
	for i := range maxStartups {
		at := startupsAt + i*startupSize
		if t.mem.get64(at) == uint64(s.PID) && (s.PID == 0 || t.mem.get64(at+8) == s.Born) {
			return at, true
		}
	}
	return 0, false
}

func (t *Table) checkStartups() error {
	for i := range maxStartups {
		at := startupsAt + i*startupSize
		pid, until, since := t.mem.get64(at), t.mem.get64(at+16), t.mem.get64(at+24)
		if pid > math.MaxUint32 || until > math.MaxInt64 || since > math.MaxInt64 {
			return damaged("broker startup %d: process %d, until %d, since %d", i, pid, until, since)
		}
	}
	return nil
}
