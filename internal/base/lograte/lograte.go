// Package lograte limits the rate of log lines for each subject. For a single subject, use
// [golang.org/x/time/rate.Sometimes].
package lograte

import (
	"maps"
	"sync"
	"time"
)

// PerKey allows one line for each key in an interval. It forgets the keys that no longer suppress a
// line. It is safe for concurrent use.
type PerKey[K comparable] struct {
	interval time.Duration

	mu     sync.Mutex // guards the fields below
	logged map[K]time.Time
	pruned time.Time
}

// NewPerKey returns a limit with the given interval.
func NewPerKey[K comparable](interval time.Duration) *PerKey[K] {
	return &PerKey[K]{interval: interval, logged: map[K]time.Time{}}
}

// Allow reports whether a line about key may be logged now, and if so counts that line.
func (p *PerKey[K]) Allow(key K) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.pruned) >= p.interval {
		maps.DeleteFunc(p.logged, func(_ K, at time.Time) bool { return time.Since(at) >= p.interval })
		p.pruned = time.Now()
	}

	if time.Since(p.logged[key]) < p.interval {
		return false
	}
	p.logged[key] = time.Now()
	return true
}
