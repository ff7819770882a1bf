// Package coldread decides how long a read of remote data may wait, and what its thread is told then.
//
// Brokers read on threads that their producers also need, so most of their reads may wait only
// briefly. A few at a time get a slot, which lets them wait longer. Other programs block only
// themselves, so they wait for as long as the store delivers.
//
// One function assigns each read a row of this table (decide.go), and one loop applies the row
// (wait.go). The columns show the longest wait while the store delivers data, while it does not, and
// with a slot. "timeout" is Options.Timeout, and "short" is Options.ShortTimeout.
//
//	reader                                  priority  delivering    not delivering  with a slot
//	Kafka's send that gets EAGAIN (f)       normal    15 s          2 ms            -
//	Kafka's send that blocks its thread     normal    short/2       2 ms            -
//	Kafka's scheduler                       normal    short         short           -
//	a startup, a thread that never retries  normal    no limit      no limit        -
//	possibly a startup                      normal    short (a)     short           no limit
//	Kafka's lookup                          urgent    timeout       2 ms            timeout (e)
//	the same, before a send that blocks     normal    5 s (d)       5 s (d)         -
//	the last worker of an io_uring          normal    100 ms        100 ms          -
//	another broker thread, unidentified     normal    short (a)     short           timeout
//	another program                         low       no limit (b)  timeout         - (c)
//
//	(a) Under Iggy, timeout.
//	(b) timeout, if the user has set it.
//	(c) No limit under Iggy while no server is known, because the program may be a starting one.
//	(d) At most timeout. The lookups of one thread share that time, and wait only while a slot is
//	    free. The lookup then succeeds without the records.
//	(e) While lookups keep timing out, short, which the lookups of one thread share.
//	(f) A goroutine waits in the thread's place (late.go).
//
// A read ends earlier if it blocks the last worker of an io_uring (workers.go), or if it fills the kernel's
// request queue while the store is silent (backlog.go). The reads of a startup never end for these reasons,
// because a starting broker treats unreadable data as lost (startup.go). clients.go explains Kafka's lookups
// and sends, and barriers.go why a lookup of cached data may have to wait.
//
// The end of a wait is not yet an error for Kafka. reply.go decides whether the thread gets EIO or EAGAIN,
// or waits again, from the thread's system call and the broker's version (kafka.go).
//
// To serve one fetch of a consumer, a broker reads one partition after another. The policy predicts
// the next reads and prefetches their data while the current read waits (rounds.go).
//
// A reader needs only [Policy.Read] and [Policy.Reply]. The other methods report what brokers do, from
// which the policy detects their startups.
//
// The package stores nothing on disk. A [StartupTable] preserves for the next daemon which brokers
// are starting.
package coldread
