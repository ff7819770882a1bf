package chunkcache

import (
	"crypto/sha256"
	"slices"
	"sort"
)

// hash identifies an object on disk: the first 16 bytes of its key's SHA-256.
type hash [16]byte

func hashKey(key string) hash {
	sum := sha256.Sum256([]byte(key))
	return hash(sum[:16])
}

// state is the state of an extent. It only moves down this list, except that an extent that is dropped during its fetch is
// stored for a moment before its file is removed.
type state uint8

const (
	queued  state = iota // its fetch waits to start
	running              // its fetch or the writing of its file is running
	stored               // in a file
	held                 // complete, in memory only, because the disk could not take it
	gone                 // removed from its object; readers that have pinned it may finish
)

// extent is a range of an object that is cached or being fetched. The extents of an object never overlap. Fields that may
// change are guarded by Cache.mu.
type extent struct {
	obj        *object // never changes
	start, end int64   // never change
	nonce      uint64  // never changes; names the file

	state     state
	pins      int   // readers; a pinned extent is not trimmed and its file not closed
	load      *load // while its bytes are fetched or in memory; else nil
	size      int64 // bytes of the budget that it has reserved or uses
	accessed  int64 // ns since 1970
	ahead     bool  // was read ahead and not read since
	foreseen  bool  // Foresee has caused its fetch, and nobody has read it
	cold      bool  // only cold readers have read it
	readToEnd bool  // a reader has reached its end

	file         *chunkFile // while open
	slot         int        // 1 + its index in Cache.open; 0 if it is not there
	referenced   bool       // read since evictFile last looked at it
	list         *lru       // the one that it is on; nil: none
	newer, older *extent    // neighbours on that list
}

func (e *extent) length() int64 { return e.end - e.start }

// object is what the cache knows of one object. It exists while it has extents or users.
// Guarded by Cache.mu.
type object struct {
	hash    hash   // never changes
	dir     string // never changes; its directory
	key     string // "" until it is read for the first time
	extents []*extent

	scan        chan struct{} // closed when its directory has been read; nil after that
	index       *indexCall    // while the index is being loaded
	table       *table        // kept while loads > 0
	loads       int           // number of extents that are queued or running
	users       int           // callers that may still add extents: the object must not be forgotten
	cold        bool          // the last answer of Object.Cold
	readingNext bool          // readNextAhead is running
	streams     *streams
}

// at returns the index of the extent that holds off, or of the first one after it.
func (o *object) at(off int64) int {
	return sort.Search(len(o.extents), func(i int) bool { return o.extents[i].end > off })
}

// find returns the extent that holds off, or nil.
func (o *object) find(off int64) *extent {
	if i := o.at(off); i < len(o.extents) && o.extents[i].start <= off {
		return o.extents[i]
	}
	return nil
}

// gap returns the range around off that no extent holds, within [0, size).
func (o *object) gap(off, size int64) (lo, hi int64) {
	i := o.at(off)
	hi = size
	if i < len(o.extents) {
		hi = min(hi, o.extents[i].start)
	}
	if i > 0 {
		lo = o.extents[i-1].end
	}
	return lo, hi
}

// gaps returns the ranges of [lo, hi) that no extent holds.
func (o *object) gaps(lo, hi int64) [][2]int64 {
	var out [][2]int64
	for i := o.at(lo); lo < hi; i++ {
		if i == len(o.extents) || o.extents[i].start >= hi {
			return append(out, [2]int64{lo, hi})
		}
		if e := o.extents[i]; e.start > lo {
			out = append(out, [2]int64{lo, e.start})
		}
		lo = o.extents[i].end
	}
	return out
}

// within returns a copy of the list of extents that overlap [lo, hi).
func (o *object) within(lo, hi int64) []*extent {
	rest := o.extents[o.at(lo):]
	return slices.Clone(rest[:sort.Search(len(rest), func(i int) bool { return rest[i].start >= hi })])
}

// insert adds e. It returns false, and adds nothing, if e overlaps another extent.
func (o *object) insert(e *extent) bool {
	i := o.at(e.start)
	if i < len(o.extents) && o.extents[i].start < e.end {
		return false
	}
	o.extents = slices.Insert(o.extents, i, e)
	return true
}

func (o *object) remove(e *extent) {
	if i := o.at(e.start); i < len(o.extents) && o.extents[i] == e {
		o.extents = slices.Delete(o.extents, i, i+1)
	}
}

// lru is a list of extents, the most recently used first.
type lru struct {
	first, last *extent
}

func (l *lru) pushFirst(e *extent) {
	e.list, e.newer, e.older = l, nil, l.first
	if l.first != nil {
		l.first.newer = e
	} else {
		l.last = e
	}
	l.first = e
}

// insert puts e at its place by the time of its last use. The search begins at the most recent.
func (l *lru) insert(e *extent) {
	at := l.first
	for at != nil && at.accessed > e.accessed {
		at = at.older
	}
	switch {
	case at == nil:
		l.pushLast(e)
	case at == l.first:
		l.pushFirst(e)
	default:
		e.list, e.newer, e.older = l, at.newer, at
		at.newer.older, at.newer = e, e
	}
}

func (l *lru) pushLast(e *extent) {
	e.list, e.newer, e.older = l, l.last, nil
	if l.last != nil {
		l.last.older = e
	} else {
		l.first = e
	}
	l.last = e
}

// unlist removes e from its list, if it is on one.
func (e *extent) unlist() {
	l := e.list
	if l == nil {
		return
	}
	if e.newer != nil {
		e.newer.older = e.older
	} else {
		l.first = e.older
	}
	if e.older != nil {
		e.older.newer = e.newer
	} else {
		l.last = e.newer
	}
	e.list, e.newer, e.older = nil, nil, nil
}
