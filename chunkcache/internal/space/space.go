package chunkcache

// space decides what stays on the cache's disk. It reads no clock, does no I/O, and needs the caller's
// lock. An entry passes through it in these steps:
//
//	reserve   it counts against the budget, until unreserve if no file is written
//	store     it has a file, and a place in the order of use (space_recency.go)
//	remove    its file is to be deleted; a trim selects such entries (space_trim.go)
//	unlinked  its space is free
//
// A file of an earlier run enters with found and rank instead of the first two steps. The caller
// calls resize and expireAhead every second, and backfills.prune and retryUnlinks every minute. It calls
// backfills.note for a cold read, and backfills.end when a reader reaches the end of the object. A trim
// tells thrash (space_thrash.go) what it drops, which estimates how much space is missing.
//
// Invariants:
//
//   - used is the size of all reservations and files, including files that are not deleted yet.
//   - No reservation takes used beyond the budget, or files beyond fileBudget. None is granted before
//     rank, because used is incomplete until then.
//   - After rank, each entry with a file is on exactly one list.
//   - A trim never selects a pinned entry.
type space struct {
	spaceLimits
	lowPercent int // of the limits; a trim ends there
	chunkSize  int64

	budget     int64
	fileBudget int  // maxFiles, or less if the disk is short of inodes
	shrunk     bool // the cache has shrunk because the disk is nearly full
	ranked     bool

	used           int64
	files          int   // counted like used
	unlinking      int64 // the part of used in files that are being deleted
	unlinkingFiles int
	undeleted      []*entry // removed entries whose files could not be deleted; part of used

	lru                lru // entries that have been read
	cold, coldDone     lru // the same for cold readers (space_cold.go); coldDone if read to the end
	unread, coldUnread lru // read-ahead that is unread; the same for cold readers

	coldBytes                  int64 // the size of the files of cold readers
	aheadBytes, coldAheadBytes int64 // the length of the entries with ahead set
	backfills                  backfills
	thrash                     thrash
}

// spaceLimits are the settings from which the budget follows.
type spaceLimits struct {
	maxBytes   int64
	maxPercent int // of the disk
	maxFiles   int
}

// entry is the record of one range of an object that has or may get a file.
type entry struct {
	owner      any // for the caller; immutable, like the next two lines
	objectID   uint64
	start, end int64

	// The caller maintains these two fields, and sets the initial values of cold and accessed.
	pins      int  // readers
	readToEnd bool // a reader has reached the end

	cold     bool  // read only by cold readers
	ahead    bool  // read ahead and not yet read
	hasFile  bool  // and has not been removed
	size     int64 // bytes of the budget that are reserved or used
	accessed int64 // in Unix nanoseconds

	list         *lru   // the list that contains the entry, or nil
	newer, older *entry // neighbors on that list
}

func (e *entry) length() int64 { return e.end - e.start }

func newSpace(limits spaceLimits, lowPercent int, chunkSize int64) *space {
	return &space{spaceLimits: limits, lowPercent: lowPercent, chunkSize: chunkSize, backfills: backfills{}}
}

// setLimits replaces the limits. The budget changes at the next call of resize.
func (s *space) setLimits(l spaceLimits) {
	if l.maxBytes != s.maxBytes || l.maxPercent != s.maxPercent {
		s.thrash = thrash{} // it was measured against the old size
	}
	s.spaceLimits = l
}

// diskUsage is the size of the disk, and how many more bytes and inodes the cache may use. Both can be
// negative.
type diskUsage struct {
	size, free int64
	isKnown    bool

	freeInodes   int64
	countsInodes bool
}

// resize computes the budget, and reports whether a full disk has begun to displace files. The cache
// shrinks when the disk fills up, because the broker's files may be on the same disk. A broker takes a
// full disk offline, whereas the cache only has to fetch data again.
func (s *space) resize(d diskUsage) (beginsToShrink bool) {
	s.budget = s.maxBytes
	if d.isKnown {
		s.budget = min(s.budget, int64(float64(d.size)*float64(s.maxPercent)/100))
	}

	available := s.used + d.free
	isScarce := d.isKnown && s.ranked && available < s.budget
	if isScarce {
		s.budget = max(available, 0)
	}

	s.fileBudget = s.maxFiles
	if files := int64(s.files) + d.freeInodes; d.countsInodes && s.ranked && files < int64(s.maxFiles) {
		isScarce = true
		s.fileBudget = int(max(files, 0))
		s.budget = min(s.budget, int64(s.fileBudget)*s.chunkSize) // scans bypass a small cache
	}

	hadShrunk := s.shrunk
	s.shrunk = isScarce && (hadShrunk || s.isOverBudget())
	return s.shrunk && !hadShrunk
}

// diskFull records that the disk could not take the file of e. That caps the budget until resize.
func (s *space) diskFull(e *entry) { s.budget = min(s.budget, s.used-e.size) }

// kept returns the bytes that remain when the running deletions have finished.
func (s *space) kept() int64 { return s.used - s.unlinking }

func (s *space) isOverBudget() bool { return s.exceeds(s.budget, int64(s.fileBudget)) }

// couldFit reports whether a file of the given size would fit after a trim of all others.
func (s *space) couldFit(size int64) bool { return s.ranked && size <= s.budget }

// reserve reserves size bytes for the file of e, and reports whether they were free.
func (s *space) reserve(e *entry, size int64) bool {
	if !s.ranked || s.used+size > s.budget || s.files >= s.fileBudget {
		return false
	}
	s.charge(e, size)
	return true
}

func (s *space) charge(e *entry, size int64) {
	s.used += size
	s.files++
	e.size = size
}

// unreserve releases the space of e, if it has any.
func (s *space) unreserve(e *entry) {
	if e.size > 0 {
		s.used -= e.size
		s.files--
		e.size = 0
	}
}

// found counts a file of an earlier run, whether it fits or not.
func (s *space) found(e *entry, size int64) {
	s.charge(e, size)
	e.hasFile = true
}

// store records that e, which has a reservation, has got its file.
func (s *space) store(e *entry) {
	e.hasFile = true
	s.listOf(e).insert(e)
	if e.cold {
		s.coldBytes += e.size
	}
}

// remove takes e out of the cache, unless that has been done. If e has a file, the caller must delete
// it and call unlinked.
func (s *space) remove(e *entry) {
	e.unlist()
	s.clearAhead(e)
	if !e.hasFile {
		return
	}

	e.hasFile = false
	s.beginUnlink(e)
	if e.cold {
		s.coldBytes -= e.size
	}
}

// beginUnlink records that the caller will delete the file of a removed entry, and call unlinked.
func (s *space) beginUnlink(e *entry) {
	s.unlinking += e.size
	s.unlinkingFiles++
}

// unlinked ends the deletion of e's file. After a failure, the file keeps its space.
func (s *space) unlinked(e *entry, succeeded bool) {
	s.unlinking -= e.size
	s.unlinkingFiles--
	if succeeded {
		s.unreserve(e)
	} else {
		s.undeleted = append(s.undeleted, e)
	}
}

// retryUnlinks begins the failed deletions again, and returns their entries.
func (s *space) retryUnlinks() []*entry {
	left := s.undeleted
	s.undeleted = nil
	for _, e := range left {
		s.beginUnlink(e)
	}
	return left
}
