package layout

import (
	"cmp"
	"slices"
	"time"
)

// FetchTimeout returns how long a read of tiered data may wait for the store before it fails.
func (b *Broker) FetchTimeout() time.Duration { return cmp.Or(b.fetchTimeout, 30*time.Second) }

// MaxBlocked returns how many reads may wait for the full FetchTimeout concurrently, on a machine
// with the given number of CPUs.
func (b *Broker) MaxBlocked(cpus int) int {
	if b.maxBlocked == nil {
		return 64
	}
	return b.maxBlocked(cpus)
}

// FirstFetch returns the minimum number of bytes to fetch for the first read in an uncached part of
// a segment.
func (b *Broker) FirstFetch() int64 { return cmp.Or(b.firstFetch, 64<<10) }

// FirstResponse returns how many bytes of the first fetch must arrive before the read of a batch
// header completes. The broker sends these bytes next, on a thread that must not block.
func (b *Broker) FirstResponse() int64 { return cmp.Or(b.firstResponse, b.FirstFetch()) }

// ReadsOneByOne reports whether the broker reads many segments sequentially for a single request,
// on a thread that other requests wait for.
func (b *Broker) ReadsOneByOne() bool { return b.readsOneByOne }

// UsedFirst reports whether the broker opens and writes a partition before it loads the others.
func (b *Broker) UsedFirst(p Partition) bool { return b.firstTopic != "" && p.Topic == b.firstTopic }

// ReadsTopic reports whether the broker consumes a topic at startup. Such a topic is uploaded like
// any other, because a restored broker needs it, but it is never evicted.
func (b *Broker) ReadsTopic(topic string) bool { return b.readsTopic != nil && b.readsTopic(topic) }

// ServingFile returns the name of the file in the root that the broker replaces only after it has
// loaded all logs and serves them, or "" if there is no such file.
func (b *Broker) ServingFile() string { return b.servingFile }

// ReadsAllAtStartup reports whether the broker reads every segment completely before it serves.
func (b *Broker) ReadsAllAtStartup() bool { return b.readsAllAtStartup }

// ServesClients reports whether a thread of this name handles client requests. The name has the
// same form as for [GivesUp].
func (b *Broker) ServesClients(thread string) bool {
	return b.servesClients != nil && b.servesClients(thread)
}

// ChecksSends reports whether a thread of this name reads the bytes of a failed send again, and takes an
// error for a broken disk. The name has the same form as for [GivesUp].
func (b *Broker) ChecksSends(thread string) bool {
	return b.checksSends != nil && b.checksSends(thread)
}

// GivesUp reports whether a thread of this name belongs to a broker and does not retry after an I/O
// error, so that a single failed read costs a partition, a data directory or records. thread is the
// name that the kernel keeps, which has at most 15 bytes.
func GivesUp(thread string) bool {
	return slices.ContainsFunc(brokers, func(b *Broker) bool { return b.givesUp != nil && b.givesUp(thread) })
}
