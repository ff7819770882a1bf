package replicaseed

import (
	"slices"
	"time"
)

// A budget limits the total of the waits in any period of a fixed length.
type budget struct {
	limit, period time.Duration
	waits         []span // oldest first
}

type span struct{ began, ended time.Time }

// deadline returns when a wait that begins now has to end.
func (b *budget) deadline(now time.Time) time.Time {
	from := now.Add(-b.period)
	b.waits = slices.DeleteFunc(b.waits, func(w span) bool { return !w.ended.After(from) })
	left := b.limit
	for _, w := range b.waits {
		left -= min(w.ended.Sub(w.began), w.ended.Sub(from))
	}
	return now.Add(left)
}

// spend records a wait.
func (b *budget) spend(began, ended time.Time) { b.waits = append(b.waits, span{began, ended}) }
