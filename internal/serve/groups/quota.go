package groups

import "maps"

// Quota divides a number of bytes among the users of a server. Any user may take what is left of the
// limit. A further quarter is a reserve, of which each user has an equal share, so that one user cannot
// lock the others out. With a limit of 16 and two users, one may have 16 and the other still gets 2.
//
// A Quota is not safe for concurrent use.
type Quota struct {
	// Users is the number of users, or 0 if the server has none.
	Users int

	limit, total int64
	used         map[string]int64
}

// NewQuota returns a quota of which nothing is used.
func NewQuota(limit int64) Quota { return Quota{limit: limit, used: map[string]int64{}} }

// Allows reports whether a user may take more bytes. growth may be negative.
func (q *Quota) Allows(user string, growth int64) bool {
	if growth <= 0 || q.total+growth <= q.limit {
		return true
	}
	reserve := q.limit / 4
	isWithinShare := q.used[user]+growth <= reserve/int64(max(q.Users, 1))
	return isWithinShare && q.total+growth <= q.limit+reserve
}

// Add records that a user has taken or released bytes.
func (q *Quota) Add(user string, growth int64) {
	q.total += growth
	q.used[user] += growth
}

// Clone returns an independent copy.
func (q *Quota) Clone() Quota {
	clone := *q
	clone.used = maps.Clone(q.used)
	return clone
}
