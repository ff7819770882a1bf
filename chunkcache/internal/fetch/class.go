package chunkcache

// class is the reason for a fetch. The constants are in order of decreasing priority. Besides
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
type class uint8

const (
	lookup    class = iota // the few pages for which a broker's request handler waits; see Cache.Lookup
	waiting                // a reader waits for the data
	imminent               // the data that follows a lookup, or that a reader has given up on and will retry
	predicted              // a read that is expected; see Cache.PrefetchHeaders
	sending                // the data that a broker sends after a predicted header
	yielding               // a reader with Object.LowPriority waits for the data
	filling                // the rest of a chunk, after a read
	ahead                  // read-ahead
	deferred               // filling or ahead, for a reader with Object.LowPriority
	warming                // see Cache.Warm
	classes
)

// isBackground reports whether no reader waits for such a fetch.
func (k class) isBackground() bool { return k > waiting && k != yielding }

// isBulk reports whether such a fetch is for whole chunks that no reader has reached yet.
func (k class) isBulk() bool { return k >= filling }

// isSpeculative reports whether no reader has requested the data of such a fetch, or adjacent data.
func (k class) isSpeculative() bool { return k == predicted || k == sending || k == ahead }

// isNeeded reports whether a reader waits for such a fetch, or is about to.
func (k class) isNeeded() bool { return k <= imminent || k == yielding }

// isForRound reports whether such a fetch is part of a fetch round, in which a broker serves a
// consumer of many partitions.
func (k class) isForRound() bool { return k == predicted || k == sending }
