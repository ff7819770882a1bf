package coldread

import "time"

const (
	// shortageTTL is the time without a shortage after which the earlier ones are forgotten.
	shortageTTL = 10 * time.Minute
	// notableShortage is the total duration from which shortages are reported.
	notableShortage = 10 * time.Second
)

// shortage sums up the recent times at which all of Kafka's request handlers waited in lookups although
// the store responded. Every other request was queued then.
type shortage struct {
	handlers, allThreads int // the results of threads.handlers
	last                 time.Time
	total                time.Duration
}

// HandlerShortage returns the number of Kafka's request handlers if they have recently been too few for
// the lookups of evicted data. It returns 0 otherwise, and as soon as the broker has more of them.
func (p *Policy) HandlerShortage() (handlers int) {
	t := &p.threads
	now := time.Now()
	t.mu.Lock()
	s := t.shortage
	t.mu.Unlock()
	if now.Sub(s.last) > shortageTTL || s.total < notableShortage {
		return 0
	}
	t.refresh(now)
	if _, all := t.handlers(); all > s.allThreads {
		return 0
	}
	return s.handlers
}

// noteShortage records a shortage if all request handlers are waiting.
func (t *threads) noteShortage(now time.Time) {
	t.refresh(now)
	handlers, all := t.handlers()
	if handlers == 0 || int(t.waiting.Load()) < handlers {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	s := &t.shortage
	gap := now.Sub(s.last)
	if gap > shortageTTL || s.handlers != handlers {
		*s = shortage{handlers: handlers}
	}
	s.total += min(gap, samplePeriod)
	s.last = now
	s.allThreads = max(s.allThreads, all)
}
