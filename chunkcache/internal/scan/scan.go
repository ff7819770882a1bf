package chunkcache

import (
	"maps"
	"time"
)

// scanPolicy turns reads into decisions. It reads no clock, does no I/O, and needs the caller's lock.
//
//	Which range does a cache miss fetch?            planMiss                scan_miss.go
//	Is the reader sequential, that is, a scan?      advance                 scan_stream.go, scan_reader.go
//	How far does a scan read ahead?                 extendWindow            scan_window.go, scan_wide.go
//	In which GETs, and into which further objects?  aheadSpans, crossing    scan_ahead.go
//	How long does the data wait in memory?          lingerDeadline          scan_demand.go
//	Is it then written to the disk?                 demand.bypasses         scan_bypass.go
//
// The caller keeps a streams value with each object, and a demand with each download. A table (table.go)
// has the batch boundaries and chunks of an object, and a class (class.go) is the reason for a download.
// Besides each read, the caller reports these events:
//
//	A broker's lookup or a prefetch enters an object.    noteSeek
//	A reader has consumed a download.                    demand.joinTrail
//	A download leaves the memory without being written.  bypassed.add
//	A scan's download is going to be written.            countScanWrite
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
//   - Only a scan gets read-ahead. Its window has 1 to readaheadMax chunks.
//   - A scan's data that a second reader has read from memory does not bypass the disk.
//   - A reader that has stopped loses its share of the memory at the next refresh.
type scanPolicy struct {
	scanSettings
	link linkEstimate

	scans      map[*scan]struct{} // those that are established and have not stopped
	successors map[string]*scan   // by the key of the object in which each may continue
	turns      turns
	scanWrites int64 // bytes written for scans since none was running
	randomRun  randomRun
	bypassed   bypassed
}

// scanSettings are the inputs of the policy besides reads. The caller keeps them up to date. Sizes are
// in bytes.
type scanSettings struct {
	chunkSize    int64
	headerRead   int64         // the largest read that may be a broker's read of a batch header
	firstFetch   int64         // the GET for such a read
	firstAnswer  int64         // what a broker sends of one partition at a time
	readaheadMax int           // in chunks; 0 disables read-ahead
	keepScans    bool          // cache every scan that fits, at its first read
	lingerTime   time.Duration // the constant of the same name, except in tests

	memory      int64 // for all downloads
	aheadMemory int64 // the part of it that read-ahead may use
	diskBudget  int64
}

// linkEstimate is what has been measured about the connection to the store.
type linkEstimate interface {
	// chunksPerFetch returns how many chunks a reader that needs perChunk for each consumes during a GET.
	chunksPerFetch(perChunk time.Duration) float64
	// chunksInFlight returns how many chunks all scans may request at a time.
	chunksInFlight() int64
}

func newScanPolicy(settings scanSettings, estimate linkEstimate) *scanPolicy {
	return &scanPolicy{
		scanSettings: settings, link: estimate,
		scans: map[*scan]struct{}{}, successors: map[string]*scan{}, bypassed: bypassed{},
		turns: turns{seeks: map[hash]time.Time{}, timeout: scanTimeout},
	}
}

// readEvent is a read of n bytes at off.
type readEvent struct {
	object      hash
	size        int64    // of the object
	streams     *streams // of the object
	off, n      int64
	lowPriority bool

	source *demand // of the download with the first byte; nil if that byte is on the disk
	class  class   // of that download
	waits  bool    // that download has not arrived yet
}

// progress is the effect of a read. It is zero unless the read has continued a stream.
type progress struct {
	stream *stream
	before int64 // the previous position of the stream

	scan    *scan        // nil while the stream is no scan; the following fields are then zero
	isNew   bool         // the read has made the stream a scan
	entered bool         // the scan has entered the object, so the caller should call setFollowing
	passed  []trailEntry // downloads that need not stay in memory any longer
}

// advance records a read. A stream becomes a scan once the reader continues past its first fetch.
func (p *scanPolicy) advance(r readEvent, now time.Time) progress {
	s, continues := r.streams.match(r.off, r.off+r.n, now)
	if r.source != nil {
		r.source.noteReader(s.scan, r.class)
	}
	continues = continues || (r.n == r.size && s.scan == nil) // a small object may get only one read
	if !continues || p.readaheadMax == 0 {
		return progress{}
	}

	result := progress{stream: s, before: s.next}
	s.next = r.off + r.n
	s.reads++
	if s.scan == nil {
		if !p.isSequential(s, r) {
			return result
		}
		p.noteSeek(r.object, r.streams, r.off, now)
		s.scan = p.newScan(result.before-s.from, now)
		result.isNew = true
	}

	sc := s.scan
	chunksBefore := sc.read / p.chunkSize
	result.scan = sc
	result.entered = p.moveScan(sc, r, s.next-result.before, now)
	result.passed = sc.shortenTrail()

	finishedChunk := sc.read/p.chunkSize > chunksBefore
	if finishedChunk && !result.isNew {
		p.resizeWindow(sc, now)
	}
	sc.ranges = p.rangesOf(sc)
	if r.waits {
		p.noteWait(sc, r)
	}

	if finishedChunk || (result.isNew && sc.takesTurns()) {
		p.decideBypass(sc, now)
	}
	return result
}

// isSequential reports whether s, which r has just advanced, is long enough for a scan.
func (p *scanPolicy) isSequential(s *stream, r readEvent) bool {
	first := p.firstFetch
	if p.isWide() {
		first = p.firstAnswer / 2 // the next turn must be queued during this one
	}
	isWithinFirstFetch := s.next-s.from < first && s.next < r.size
	return !isWithinFirstFetch && !s.mayBeChance(r.n)
}

// noteWait records that the read-ahead of sc was too late for r.
func (p *scanPolicy) noteWait(sc *scan, r readEvent) {
	sc.lowPriority = r.lowPriority
	if !r.source.again { // more memory would not bring back pages that the kernel has reclaimed
		p.turns.waits++
	}
	if p.isEstablished(sc) && !sc.takesTurns() {
		p.growWindow(sc)
	}
}

// refresh forgets the readers that have stopped. The caller calls it every second, with the bytes that
// wait in memory for their readers.
func (p *scanPolicy) refresh(lingering int64, now time.Time) {
	p.refreshTurns(lingering, now)
	maps.DeleteFunc(p.scans, func(sc *scan, _ struct{}) bool { return sc.hasStopped(now) })
}

// forget forgets the scans in an object that has been dropped from the cache, and what they bypassed.
func (p *scanPolicy) forget(object hash) {
	maps.DeleteFunc(p.scans, func(sc *scan, _ struct{}) bool { return sc.object == object })
	delete(p.bypassed, object)
}
