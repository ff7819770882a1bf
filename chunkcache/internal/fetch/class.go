package fetch

// Class is the reason for a fetch. The constants are in order of decreasing priority. Besides
// that order, the classes differ as follows.
//
//	           background  bulk  needed  round  speculative  also
//	lookup                       x                           exempt from the bandwidth limit
//	waiting                      x
//	imminent   x                 x
//	predicted  x                         x      x
//	sending    x                         x      x            limited by the send window
//	yielding                     x                           limited to a share of the memory
//	filling    x           x
//	ahead      x           x                    x            queued in the order of its readers' turns
//	deferred   x           x
//	warming    x           x                                 always meant for the disk
type Class uint8

const (
	Lookup    Class = iota // the few pages for which a broker's request handler waits; see Cache.Lookup
	Waiting                // a reader waits for the data
	Imminent               // the data that follows a lookup, or that a reader has given up on and will retry
	Predicted              // a read that is expected; see Cache.PrefetchHeaders
	Sending                // the data that a broker sends after a predicted header
	Yielding               // a reader with Object.LowPriority waits for the data
	Filling                // the rest of a chunk, after a read
	Ahead                  // read-ahead
	Deferred               // filling or ahead, for a reader with Object.LowPriority
	Warming                // see Cache.Warm
	NumClasses
)

// IsBackground reports whether no reader waits for such a fetch.
func (k Class) IsBackground() bool { return k > Waiting && k != Yielding }

// IsBulk reports whether such a fetch is for whole chunks that no reader has reached yet.
func (k Class) IsBulk() bool { return k >= Filling }

// IsSpeculative reports whether no reader has requested the data of such a fetch, or adjacent data.
func (k Class) IsSpeculative() bool { return k == Predicted || k == Sending || k == Ahead }

// IsNeeded reports whether a reader waits for such a fetch, or is about to.
func (k Class) IsNeeded() bool { return k <= Imminent || k == Yielding }

// IsForRound reports whether such a fetch is part of a fetch round, in which a broker serves a
// consumer of many partitions.
func (k Class) IsForRound() bool { return k == Predicted || k == Sending }
