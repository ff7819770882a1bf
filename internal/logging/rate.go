package logging

import (
	"maps"
	"sync"
	"time"
)

// This file limits the rate of log lines for each subject. For a single subject, use
// [golang.org/x/time/rate.Sometimes].

// KeyLimiter allows one line for each key in an interval. It forgets the keys that no longer suppress a
// line. It is safe for concurrent use.
type KeyLimiter[K comparable] struct {
	interval time.Duration

	mu     sync.Mutex // guards the fields below
	logged map[K]time.Time
	pruned time.Time
}

// NewKeyLimiter returns a limit with the given interval.
func NewKeyLimiter[K comparable](interval time.Duration) *KeyLimiter[K] {
	return &KeyLimiter[K]{interval: interval, logged: map[K]time.Time{}}
}

// Allow reports whether a line about key may be logged now, and if so counts that line.
func (p *KeyLimiter[K]) Allow(key K) bool {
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
