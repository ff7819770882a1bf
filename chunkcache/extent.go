package chunkcache

import (
	"math"
	"slices"
	"sort"

	"github.com/tierfs/tierfs/chunkcache/internal/chunkfile"
	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
	"github.com/tierfs/tierfs/chunkcache/internal/scan"
	"github.com/tierfs/tierfs/chunkcache/internal/space"
)

// state is the state of an extent. It only advances in the order of the constants.
type state uint8

const (
	queued   state = iota // the fetch has not started
	running               // being fetched, lingering, or being written to its file
	stored                // in a file
	inMemory              // complete, but the disk could not take it
	removed               // no longer in its object; readers with a pin may finish
)

// extent is a range of an object that is cached or being fetched. The extents of an object never
// overlap. Mutable fields are guarded by Cache.mu.
type extent struct {
	space.Entry // its owner is the extent

	obj   *object // immutable
	nonce uint64  // immutable; part of the file name

	state     state
	load      *load // nil unless the data is being fetched or in memory
	predicted bool  // prefetched by PrefetchHeaders and not yet read

	unread fetch.Spans // downloaded for readers and not read since; see Cache.countBytes

	file       *chunkfile.File // nil unless open
	slot       int             // 1 + the index in openFiles.list, or 0
	referenced bool            // read since openFiles.evict last checked
}

// makeExtent returns an extent that is not yet part of obj.
func makeExtent(obj *object, start, end int64, nonce uint64) *extent {
	e := &extent{obj: obj, nonce: nonce}
	e.Entry = space.Entry{Owner: e, ObjectID: fetch.ShortHash(obj.hash), Start: start, End: end}
	return e
}

func (e *extent) span() fetch.Span { return fetch.Span{Lo: e.Start, Hi: e.End} }

// ID identifies the file that e has or may get.
func (e *extent) fileID() chunkfile.ID {
	return chunkfile.ID{Object: e.obj.hash, Dir: e.obj.dir, Start: e.Start, End: e.End, Nonce: e.nonce}
}

// object is the cache's state for one object. It exists while the object has extents or users, and
// is guarded by Cache.mu.
type object struct {
	hash    fetch.Hash // immutable
	dir     string     // the directory name; immutable
	key     string     // empty until the first read
	extents []*extent

	dirScan     chan struct{} // closed and set to nil when the directory has been scanned
	index       *indexCall    // set while the index is being loaded
	table       *table        // kept while loads > 0
	loads       int           // number of extents that are queued or running
	users       int           // callers that may still add extents; keeps the object registered
	cold        bool          // the latest result of Object.Cold
	readingNext bool          // readNextAhead is running
	streams     *scan.Streams
}

// at returns the index of the extent that contains off, or else of the first extent after off.
func (o *object) at(off int64) int {
	return sort.Search(len(o.extents), func(i int) bool { return o.extents[i].End > off })
}

// find returns the extent that contains off, or nil.
func (o *object) find(off int64) *extent {
	if i := o.at(off); i < len(o.extents) && o.extents[i].Start <= off {
		return o.extents[i]
	}
	return nil
}

// gap returns the range around off, within [0, size), that no extent covers.
func (o *object) gap(off, size int64) fetch.Span {
	i := o.at(off)
	lo, hi := int64(0), size
	if i < len(o.extents) {
		hi = min(hi, o.extents[i].Start)
	}
	if i > 0 {
		lo = o.extents[i-1].End
	}
	return fetch.Span{Lo: lo, Hi: hi}
}

// gaps returns the parts of [lo, hi) that no extent covers.
func (o *object) gaps(lo, hi int64) []fetch.Span {
	var out []fetch.Span
	for i := o.at(lo); lo < hi; i++ {
		if i == len(o.extents) || o.extents[i].Start >= hi {
			return append(out, fetch.Span{Lo: lo, Hi: hi})
		}
		if e := o.extents[i]; e.Start > lo {
			out = append(out, fetch.Span{Lo: lo, Hi: e.Start})
		}
		lo = o.extents[i].End
	}
	return out
}

// within returns a copy of the list of extents that overlap [lo, hi).
func (o *object) within(lo, hi int64) []*extent {
	rest := o.extents[o.at(lo):]
	return slices.Clone(rest[:sort.Search(len(rest), func(i int) bool { return rest[i].Start >= hi })])
}

// insert adds e. It returns false, and adds nothing, if e overlaps another extent.
func (o *object) insert(e *extent) bool {
	i := o.at(e.Start)
	if i < len(o.extents) && o.extents[i].Start < e.End {
		return false
	}
	o.extents = slices.Insert(o.extents, i, e)
	return true
}

func (o *object) remove(e *extent) {
	if i := o.at(e.Start); i < len(o.extents) && o.extents[i] == e {
		o.extents = slices.Delete(o.extents, i, i+1)
	}
}

// wasReadUpTo reports whether the three extents before pos are adjacent, and were read in order. That
// shows a sequential reader even if the object has more readers than streams.
func (o *object) wasReadUpTo(pos int64) bool {
	later := int64(math.MaxInt64)
	for range 3 {
		e := o.find(pos - 1)
		if e == nil || e.Accessed > later {
			return false
		}
		pos, later = e.Start, e.Accessed
	}
	return true
}
