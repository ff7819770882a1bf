package layout

import (
	"cmp"
	"io"
	"slices"
	"time"
)

// FetchTimeout returns how long a read of tiered data may wait for the store before it fails.
func (b *Broker) FetchTimeout() time.Duration { return cmp.Or(b.fetchTimeout, 30*time.Second) }

// MaxBlocked returns how many reads may wait for the whole FetchTimeout at once, on a machine with this number of CPUs.
func (b *Broker) MaxBlocked(cpus int) int {
	if b.maxBlocked == nil {
		return 64
	}
	return b.maxBlocked(cpus)
}

// FirstFetch returns how many bytes are fetched at least for the first read in a part of a segment that is not cached.
func (b *Broker) FirstFetch() int64 { return cmp.Or(b.firstFetch, 64<<10) }

// FirstAnswer returns how many bytes of the first fetch must be there before a read of a batch header is answered: those that the
// broker sends next, on a thread that must not wait.
func (b *Broker) FirstAnswer() int64 { return cmp.Or(b.firstAnswer, b.FirstFetch()) }

// ReadsOneByOne reports whether a thread on which others wait reads many segments, one after the other, for one request.
func (b *Broker) ReadsOneByOne() bool { return b.readsOneByOne }

// ReadsInRows is ReadsOneByOne.
//
// Deprecated: call ReadsOneByOne.
func (b *Broker) ReadsInRows() bool { return b.readsOneByOne }

// UsedFirst reports whether the broker opens and writes a partition before it loads the others.
func (b *Broker) UsedFirst(p Partition) bool { return b.firstTopic != "" && p.Topic == b.firstTopic }

// ServingFile returns the name of the file in the root that the broker replaces once it has loaded all logs and serves them,
// and never before. Empty: there is none.
func (b *Broker) ServingFile() string { return b.servingFile }

// ReadsBeforeOpens reports whether a broker that starts reads a segment before it opens it for writing.
func (b *Broker) ReadsBeforeOpens() bool { return b.readsBeforeOpens }

// BootRanges returns what a start of the broker reads of a sealed segment of size bytes, as whole pages, ascending and apart
// from each other. log is the segment's local copy, of which only batch headers are read. An index that contradicts the segment is an
// error: the broker would not start with it.
func (b *Broker) BootRanges(index []byte, log io.ReaderAt, size int64) ([]Range, error) {
	if b.bootRanges == nil {
		return nil, nil
	}
	return b.bootRanges(index, log, size)
}

// HasBootRanges reports whether a start of the broker reads sealed segments at all: whether BootRanges may return any.
func (b *Broker) HasBootRanges() bool { return b.bootRanges != nil }

// ServesClients reports whether a thread of this name answers the broker's clients. The name is as for [GivesUp].
func (b *Broker) ServesClients(thread string) bool {
	return b.servesClients != nil && b.servesClients(thread)
}

// GivesUp reports whether a thread of this name belongs to a broker and does not try again after an I/O error, so that one failed
// read costs a partition, a data directory or records. The name is as the kernel has it, of 15 bytes at most.
func GivesUp(thread string) bool {
	return slices.ContainsFunc(brokers, func(b *Broker) bool { return b.givesUp != nil && b.givesUp(thread) })
}
