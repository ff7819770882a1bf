package proxy

import (
	"sync"
	"time"
)

// catchUp is how much lost time a transfer may make up for. Without it, each late wake-up on a busy
// machine would lower the rate below its limit.
const catchUp = 20 * time.Millisecond

// pacer spreads the bytes of a transfer over time. It is safe for concurrent use.
type pacer struct {
	mu  sync.Mutex
	due time.Time // when the bytes so far may have been transferred
}

// restart begins a new transfer, which gets no credit for the idle time before it.
func (p *pacer) restart() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.due = time.Now()
}

// charge accounts for n bytes at a limit in bytes per second, and returns how long the caller must
// wait. A limit of 0 means no limit.
func (p *pacer) charge(n, limit int64) time.Duration {
	if limit == 0 {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if earliest := now.Add(-catchUp); p.due.Before(earliest) {
		p.due = earliest
	}
	p.due = p.due.Add(time.Duration(n) * time.Second / time.Duration(limit))
	return p.due.Sub(now)
}
