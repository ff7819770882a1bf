// Package scan decides what the chunk cache fetches for a read, and whether that data goes to the disk.
// It reads no clock and does no I/O.
//
//	Which range does a cache miss fetch?            PlanMiss                miss.go
//	Is the reader sequential, that is, a scan?      Advance                 stream.go, reader.go
//	How far does a scan read ahead?                 ExtendWindow            window.go, wide.go
//	In which GETs, and into which further objects?  AheadSpans, Crossing    ahead.go
//	How long does the data wait in memory?          LingerDeadline          demand.go
//	Is it then written to the disk?                 Demand.Bypasses         bypass.go
//
// The caller keeps a [Streams] value with each object, and a [Demand] with each download. Besides each
// read, the caller reports these events:
//
//	A broker's lookup or a prefetch enters an object.    NoteSeek
//	A reader has consumed a download.                    Demand.JoinTrail
//	A download leaves the memory without being written.  Bypassed.Add
//	A scan's download is going to be written.            CountScanWrite
//
// A scan reads ahead by a window of whole chunks. If it bypasses the disk, a trail of consumed data stays
// in memory for retries. Among many readers, a scan instead requests at least another step whenever less
// than its reach is ahead, and has no trail.
//
//	few readers   |-- trail --R-- chunk --|-- chunk --|-- chunk --|    R is the reader
//	                                      |----- window of 2 -----|
//	many readers              R-- reach --|-- step --|
//
// Invariants:
//
//   - The range of a miss contains the missing byte, lies within its gap, and consists of whole batches.
//   - Only a scan gets read-ahead. Its window has 1 to ReadaheadMax chunks.
//   - A scan's data that a second reader has read from memory does not bypass the disk, except with Read.ReadsAll.
//   - A reader that has stopped loses its share of the memory at the next Refresh.
package scan

import (
	"maps"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

// Policy turns reads into decisions. Its methods, and those of the other types, need the caller's lock.
type Policy struct {
	Settings
	link LinkEstimate

	scans      map[*Scan]struct{} // those that are established and have not stopped
	successors map[string]*Scan   // by the key of the object in which each may continue
	turns      turns
	scanWrites int64 // bytes written for scans since none was running
	randomRun  randomRun
	Bypassed   Bypassed
}

// Settings are the inputs of the policy besides reads. The caller keeps them up to date. Sizes are
// in bytes.
type Settings struct {
	ChunkSize    int64
	HeaderRead   int64         // the largest read that may be a broker's read of a batch header
	FirstFetch   int64         // the GET for such a read
	FirstAnswer  int64         // what a broker sends of one partition at a time
	ReadaheadMax int           // in chunks; 0 disables read-ahead
	KeepScans    bool          // cache every scan that fits, at its first read
	LingerTime   time.Duration // the constant of the same name, except in tests

	Memory      int64 // for all downloads
	AheadMemory int64 // the part of it that read-ahead may use
	DiskBudget  int64
}

// LinkEstimate is what has been measured about the connection to the store.
type LinkEstimate interface {
	// ChunksPerFetch returns how many chunks a reader that needs perChunk for each consumes during a GET.
	ChunksPerFetch(perChunk time.Duration) float64
	// ChunksInFlight returns how many chunks all scans may request at a time.
	ChunksInFlight() int64
}

// NewPolicy returns a policy that knows no reader yet.
func NewPolicy(settings Settings, estimate LinkEstimate) *Policy {
	return &Policy{
		Settings: settings, link: estimate,
		scans: map[*Scan]struct{}{}, successors: map[string]*Scan{}, Bypassed: Bypassed{},
		turns: turns{seeks: map[fetch.Hash]time.Time{}, timeout: scanTimeout},
	}
}

// Read is a read of N bytes at Off.
type Read struct {
	Object      fetch.Hash
	Size        int64    // of the object
	Streams     *Streams // of the object
	Off, N      int64
	LowPriority bool
	ReadsAll    bool // the reader reads all objects completely, and once

	Source *Demand     // of the download with the first byte; nil if that byte is on the disk
	Class  fetch.Class // of that download
	Waits  bool        // that download has not arrived yet
}

// Progress is the effect of a read. It is zero unless the read has continued a stream.
type Progress struct {
	Stream *Stream
	Before int64 // the previous position of the stream

	Scan    *Scan        // nil while the stream is no scan; the following fields are then zero
	IsNew   bool         // the read has made the stream a scan
	Entered bool         // the scan has entered the object, so the caller should call SetFollowing
	Passed  []TrailEntry // downloads that need not stay in memory any longer
}

// Advance records a read. A stream becomes a scan once the reader continues past its first fetch.
func (p *Policy) Advance(r Read, now time.Time) Progress {
	s, continues := r.Streams.match(r.Off, r.Off+r.N, now)
	if r.Source != nil {
		r.Source.NoteReader(s.Scan, r.Class)
	}
	beginsAll := r.ReadsAll && r.Off == 0
	continues = continues || (s.Scan == nil && (r.N == r.Size || beginsAll)) // a small object may get only one read
	if !continues || p.ReadaheadMax == 0 {
		return Progress{}
	}

	result := Progress{Stream: s, Before: s.Next}
	s.Next = r.Off + r.N
	s.reads++
	if s.Scan == nil {
		if !beginsAll && !p.isSequential(s, r) {
			return result
		}
		p.NoteSeek(r.Object, r.Streams, r.Off, now)
		s.Scan = p.newScan(result.Before-s.From, now)
		result.IsNew = true
	}

	sc := s.Scan
	if r.ReadsAll && !sc.readsAll {
		p.expectAll(sc, r)
	}
	chunksBefore := sc.read / p.ChunkSize
	result.Scan = sc
	result.Entered = p.moveScan(sc, r, s.Next-result.Before, now)
	result.Passed = sc.shortenTrail()

	finishedChunk := sc.read/p.ChunkSize > chunksBefore
	if finishedChunk && !result.IsNew {
		p.resizeWindow(sc, now)
	}
	sc.ranges = p.rangesOf(sc)
	if r.Waits {
		p.noteWait(sc, r)
	}

	if finishedChunk || (result.IsNew && sc.TakesTurns()) {
		p.decideBypass(sc, now)
	}
	return result
}

// expectAll gives a reader of everything the largest window from its first read on, and lets it bypass the disk.
func (p *Policy) expectAll(sc *Scan, r Read) {
	sc.readsAll = true
	sc.trailSize = 0
	if r.Source != nil {
		r.Source.NoteReader(sc, r.Class)
	}
	p.setWindow(sc, int64(p.ReadaheadMax))
}

// isSequential reports whether s, which r has just advanced, is long enough for a scan.
func (p *Policy) isSequential(s *Stream, r Read) bool {
	first := p.FirstFetch
	if p.isWide() {
		first = p.FirstAnswer / 2 // the next turn must be queued during this one
	}
	isWithinFirstFetch := s.Next-s.From < first && s.Next < r.Size
	return !isWithinFirstFetch && !s.mayBeChance(r.N)
}

// noteWait records that the read-ahead of sc was too late for r.
func (p *Policy) noteWait(sc *Scan, r Read) {
	sc.LowPriority = r.LowPriority
	p.turns.waits++
	if p.isEstablished(sc) && !sc.TakesTurns() {
		p.growWindow(sc)
	}
}

// Refresh forgets the readers that have stopped. The caller calls it every second, with the bytes that
// wait in memory for their readers.
func (p *Policy) Refresh(lingering int64, now time.Time) {
	p.refreshTurns(lingering, now)
	maps.DeleteFunc(p.scans, func(sc *Scan, _ struct{}) bool { return sc.HasStopped(now) })
}

// Forget forgets the scans in an object that has been dropped from the cache, and what they bypassed.
func (p *Policy) Forget(object fetch.Hash) {
	maps.DeleteFunc(p.scans, func(sc *Scan, _ struct{}) bool { return sc.object == object })
	delete(p.Bypassed, object)
}
