// Package space decides which files fit on the chunk cache's disk, and which are dropped. It reads no
// clock and does no I/O. An entry passes through the [Ledger] in these steps:
//
//	Reserve   it counts against the budget, until Unreserve if no file is written
//	Store     it has a file, and a place in the order of use (recency.go)
//	Remove    its file is to be deleted; a trim selects such entries (trim.go)
//	Unlinked  its space is free
//
// A file of an earlier run enters with Found and Rank instead of the first two steps. The caller
// calls Resize and ExpireAhead every second, and Backfills.Prune and RetryUnlinks every minute. It calls
// Backfills.Note for a cold read, and Backfills.End when a reader reaches the end of the object. A trim
// tells Thrash (thrash.go) what it drops, which estimates how much space is missing.
//
// Invariants:
//
//   - Used is the size of all reservations and files, including files that are not deleted yet.
//   - No reservation takes Used beyond the budget, or Files beyond fileBudget. None is granted before
//     Rank, because Used is incomplete until then.
//   - After Rank, each entry with a file is on exactly one list.
//   - A trim never selects a pinned entry.
package space

// Ledger accounts for the files and reservations on the disk. Its methods need the caller's lock.
type Ledger struct {
	Limits
	lowPercent int // of the limits; a trim ends there
	chunkSize  int64

	Budget     int64
	fileBudget int  // MaxFiles, or less if the disk is short of inodes
	shrunk     bool // the cache has shrunk because the disk is nearly full
	ranked     bool

	Used           int64
	Files          int   // counted like Used
	Unlinking      int64 // the part of Used in files that are being deleted
	unlinkingFiles int
	undeleted      []*Entry // removed entries whose files could not be deleted; part of Used

	lru                List // entries that have been read
	cold, coldDone     List // the same for cold readers (cold.go); coldDone if read to the end
	unread, coldUnread List // read-ahead that is unread; the same for cold readers

	coldBytes                  int64 // the size of the files of cold readers
	aheadBytes, coldAheadBytes int64 // the length of the entries with ahead set
	Backfills                  Backfills
	Thrash                     Thrash
}

// Limits are the settings from which the budget follows.
type Limits struct {
	MaxBytes   int64
	MaxPercent int // of the disk
	MaxFiles   int
}

// Entry is the record of one range of an object that has or may get a file.
type Entry struct {
	Owner      any // for the caller; immutable, like the next two lines
	ObjectID   uint64
	Start, End int64

	// The caller maintains these two fields, and sets the initial values of Cold and Accessed.
	Pins      int  // readers
	ReadToEnd bool // a reader has reached the end

	Cold     bool  // read only by cold readers
	ahead    bool  // read ahead and not yet read
	hasFile  bool  // and has not been removed
	Size     int64 // bytes of the budget that are reserved or used
	Accessed int64 // in Unix nanoseconds

	list         *List  // the list that contains the entry, or nil
	Newer, older *Entry // neighbors on that list
}

// Length returns the size of the range in bytes, whereas Size is that of its file.
func (e *Entry) Length() int64 { return e.End - e.Start }

// NewLedger returns an empty ledger. Its budget is 0 until Resize.
func NewLedger(limits Limits, lowPercent int, chunkSize int64) *Ledger {
	return &Ledger{Limits: limits, lowPercent: lowPercent, chunkSize: chunkSize, Backfills: Backfills{}}
}

// SetLimits replaces the limits. The budget changes at the next call of Resize.
func (s *Ledger) SetLimits(l Limits) {
	if l.MaxBytes != s.MaxBytes || l.MaxPercent != s.MaxPercent {
		s.Thrash = Thrash{} // it was measured against the old size
	}
	s.Limits = l
}

// DiskUsage is the size of the disk, and how many more bytes and inodes the cache may use. Both can be
// negative.
type DiskUsage struct {
	Size, Free int64
	IsKnown    bool

	FreeInodes   int64
	CountsInodes bool
}

// Resize computes the budget, and reports whether a full disk has begun to displace files. The cache
// shrinks when the disk fills up, because the broker's files may be on the same disk. A broker takes a
// full disk offline, whereas the cache only has to fetch data again.
func (s *Ledger) Resize(d DiskUsage) (beginsToShrink bool) {
	s.Budget = s.MaxBytes
	if d.IsKnown {
		s.Budget = min(s.Budget, int64(float64(d.Size)*float64(s.MaxPercent)/100))
	}

	available := s.Used + d.Free
	isScarce := d.IsKnown && s.ranked && available < s.Budget
	if isScarce {
		s.Budget = max(available, 0)
	}

	s.fileBudget = s.MaxFiles
	if files := int64(s.Files) + d.FreeInodes; d.CountsInodes && s.ranked && files < int64(s.MaxFiles) {
		isScarce = true
		s.fileBudget = int(max(files, 0))
		s.Budget = min(s.Budget, int64(s.fileBudget)*s.chunkSize) // scans bypass a small cache
	}

	hadShrunk := s.shrunk
	s.shrunk = isScarce && (hadShrunk || s.IsOverBudget())
	return s.shrunk && !hadShrunk
}

// DiskFull records that the disk could not take the file of e. That caps the budget until Resize.
func (s *Ledger) DiskFull(e *Entry) { s.Budget = min(s.Budget, s.Used-e.Size) }

// kept returns the bytes that remain when the running deletions have finished.
func (s *Ledger) kept() int64 { return s.Used - s.Unlinking }

// IsOverBudget reports whether too many bytes or files remain after the running deletions.
func (s *Ledger) IsOverBudget() bool { return s.exceeds(s.Budget, int64(s.fileBudget)) }

// CouldFit reports whether a file of the given size would fit after a trim of all others.
func (s *Ledger) CouldFit(size int64) bool { return s.ranked && size <= s.Budget }

// Reserve reserves size bytes for the file of e, and reports whether they were free.
func (s *Ledger) Reserve(e *Entry, size int64) bool {
	if !s.ranked || s.Used+size > s.Budget || s.Files >= s.fileBudget {
		return false
	}
	s.charge(e, size)
	return true
}

func (s *Ledger) charge(e *Entry, size int64) {
	s.Used += size
	s.Files++
	e.Size = size
}

// Unreserve releases the space of e, if it has any.
func (s *Ledger) Unreserve(e *Entry) {
	if e.Size > 0 {
		s.Used -= e.Size
		s.Files--
		e.Size = 0
	}
}

// Found counts a file of an earlier run, whether it fits or not.
func (s *Ledger) Found(e *Entry, size int64) {
	s.charge(e, size)
	e.hasFile = true
}

// Store records that e, which has a reservation, has got its file.
func (s *Ledger) Store(e *Entry) {
	e.hasFile = true
	s.listOf(e).insert(e)
	if e.Cold {
		s.coldBytes += e.Size
	}
}

// Remove takes e out of the cache, unless that has been done. If e has a file, the caller must delete
// it and call Unlinked.
func (s *Ledger) Remove(e *Entry) {
	e.unlist()
	s.clearAhead(e)
	if !e.hasFile {
		return
	}

	e.hasFile = false
	s.BeginUnlink(e)
	if e.Cold {
		s.coldBytes -= e.Size
	}
}

// BeginUnlink records that the caller will delete the file of a removed entry, and call Unlinked.
func (s *Ledger) BeginUnlink(e *Entry) {
	s.Unlinking += e.Size
	s.unlinkingFiles++
}

// Unlinked ends the deletion of e's file. After a failure, the file keeps its space.
func (s *Ledger) Unlinked(e *Entry, succeeded bool) {
	s.Unlinking -= e.Size
	s.unlinkingFiles--
	if succeeded {
		s.Unreserve(e)
	} else {
		s.undeleted = append(s.undeleted, e)
	}
}

// RetryUnlinks begins the failed deletions again, and returns their entries.
func (s *Ledger) RetryUnlinks() []*Entry {
	left := s.undeleted
	s.undeleted = nil
	for _, e := range left {
		s.BeginUnlink(e)
	}
	return left
}
