package coldread

import "slices"

// Kafka's direct READs show where each of its fetches began, which barriers.go needs. A lookup reads
// batch headers, and the send then begins at one of them:
//
//	request handler   17 bytes at 0, 17 at 900, 61 at 0         a run of headers from 0 to 900
//	network thread    64 KiB at 900, 64 KiB at 66,436, ...      a send that began at 900
//
// The fetch of a share group has a third step in between. In the walk, the handler reads 17 bytes of
// every batch of up to 50 MiB (SharePartition.acquire). A lookup by time also passes many batches, but
// reads the whole header of each (FileRecords.searchForTimestamp).

const (
	// shortHeader is the size of a read of a batch's offset and length (FileLogInputStream.nextBatch).
	shortHeader = 17
	// walkSteps is the number of steps from which a run of short headers counts as a walk. A step has at
	// least indexInterval bytes, the default of index.interval.bytes, within which a lookup ends.
	walkSteps     = 5
	indexInterval = 4096
	// maxRuns is the number of runs that are remembered for one segment.
	maxRuns = 32
)

// run is a series of READs of one segment by one thread: the headers of a lookup or a walk, or a send.
type run struct {
	tid    uint32
	isSend bool
	// For a send, end is the end of its last READ. Otherwise it is the offset of the highest header.
	start, end int64

	// These fields describe the latest short headers in a row, at rising offsets.
	chainStart, lastStep int64
	steps                int // 0 without such a chain

	inTLSSend bool // the last READ had the size of all but the last read of a TLS send
}

// position is the place of a READ in its fetch.
type position struct {
	start        int64 // where the send, or the chain of short headers, began
	isWalk       bool  // the READ has made its chain a walk
	continuesTLS bool  // the READ follows one of a TLS send
}

// notePosition adds a READ to the runs of the segment.
func (s *Segment) notePosition(tid uint32, read span) position {
	s.mu.Lock()
	defer s.mu.Unlock()

	isHeader := read.isHeader()
	r := run{tid: tid, isSend: !isHeader, start: read.off, end: read.off}
	if i, continues := s.findRun(tid, read.off, isHeader); i >= 0 {
		if continues {
			r = s.runs[i]
		}
		s.runs = slices.Delete(s.runs, i, i+1)
	}

	at := r.extend(read)
	s.runs = append(slices.Delete(s.runs, 0, max(0, len(s.runs)+1-maxRuns)), r)
	return at
}

// forgetRuns frees the memory of the runs, after a reader has finished the segment.
func (s *Segment) forgetRuns() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.runs = nil
}

// findRun returns the index of the run that a READ continues, or of the lookup whose send it begins, or -1.
// The caller holds s.mu.
func (s *Segment) findRun(tid uint32, off int64, isHeader bool) (index int, continues bool) {
	index = -1
	for i, r := range slices.Backward(s.runs) {
		contains := r.start <= off && off <= r.end
		isOwn := r.tid == tid
		switch {
		case r.isSend && isOwn && r.end == off:
			return i, true
		case r.isSend && isOwn && contains && !isHeader:
			// The kernel reads again what did not fit into the socket. The thread may have several sends.
			if index < 0 || r.end < s.runs[index].end {
				index = i
			}
		case r.isSend:
		case !isHeader && contains && index < 0:
			return i, false
		case isHeader && isOwn && r.start <= off && off-r.end <= largestSend:
			return i, true
		}
	}
	return index, true
}

// extend adds a READ to the run.
func (r *run) extend(read span) position {
	if r.isSend {
		at := position{start: r.start, continuesTLS: r.inTLSSend && read.off == r.end}
		r.end = read.end()
		r.inTLSSend = read.size == tlsRead
		return at
	}

	r.end = max(r.end, read.off)
	switch {
	case read.size != shortHeader:
		r.steps = 0
		return position{start: read.off}
	case r.steps == 0 || read.off < r.lastStep:
		r.chainStart, r.lastStep, r.steps = read.off, read.off, 1
	case read.off-r.lastStep >= indexInterval:
		r.lastStep = read.off
		r.steps++
		return position{start: r.chainStart, isWalk: r.steps == walkSteps}
	}
	return position{start: r.chainStart}
}
