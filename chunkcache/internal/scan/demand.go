package scan

import (
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
)

const (
	// LingerTime is how long read-ahead waits in memory for a reader that has paused.
	LingerTime = 600 * time.Millisecond
	// sendLingerTime is the same for the data of a predicted send. It is shorter, because that data
	// occupies the send window.
	sendLingerTime = 250 * time.Millisecond
)

// Demand is what the policy knows about the readers of one download. It decides how long the data
// lingers in memory, and whether it is written.
type Demand struct {
	Scan      *Scan // the sequential reader for which the data is fetched, or nil
	Scattered bool  // only the range of one random read; the caller sets it if MissPlan.Fill is empty
	Keep      bool  // another reader wants the data too
	again     bool  // an earlier scan has bypassed the disk with the data
	trailEnd  int64 // the value of Scan.read at which the data leaves the trail; 0 until it is consumed
}

// NoteReader records that sc, or some other reader if sc is nil, is reading a download of class k.
func (d *Demand) NoteReader(sc *Scan, k fetch.Class) {
	switch {
	case d.Scan == sc:
	case d.Scan != nil:
		d.Keep = true
	case sc.TakesTurns(), sc.Bypasses() && !k.IsForRound(): // the read-ahead was late, so the reader has requested the data itself
		d.Scan = sc
	}
}

// IsPassed reports whether d has left the trail of its scan.
func (d *Demand) IsPassed() bool { return d.trailEnd > 0 && d.Scan.read >= d.trailEnd }

// JoinTrail adds a download that a reader has consumed to the trail of its scan, if it has a scan.
func (d *Demand) JoinTrail(changed chan struct{}) {
	if d.Scan != nil && d.trailEnd == 0 {
		d.trailEnd = d.Scan.read + d.Scan.trailSize
		d.Scan.trail = append(d.Scan.trail, TrailEntry{d.trailEnd, changed})
	}
}

// IsForTurn reports whether a download of class k is for one of the readers of a wide cache.
func (p *Policy) IsForTurn(d *Demand, k fetch.Class) bool {
	if d.Scan != nil {
		return d.Scan.TakesTurns()
	}
	return p.isWide() && !d.Scattered && k != fetch.Warming
}

// StaysInMemory reports whether a download is expected to need no disk space before it is read.
func (p *Policy) StaysInMemory(d *Demand, k fetch.Class) bool {
	return d.Bypasses() || p.IsForTurn(d, k)
}

// LingerDeadline returns when the data of a scan or a send stops lingering unless its reader continues.
func (p *Policy) LingerDeadline(d *Demand, k fetch.Class, isConsumed bool, arrived time.Time) time.Time {
	switch {
	case d.Scan.TakesTurns(): // Expectation applies instead
		return arrived
	case d.Bypasses() && !d.IsPassed():
		return d.Scan.lastRead.Add(scanTimeout)
	case isConsumed || d.Keep:
		return arrived
	case k == fetch.Sending:
		return arrived.Add(min(p.LingerTime, sendLingerTime))
	}
	return d.Scan.lastRead.Add(p.LingerTime)
}

// Expectation returns a function that reports whether a reader may still come for a download that
// has just arrived for a turn.
func (p *Policy) Expectation(d *Demand, arrived time.Time) func(now time.Time) bool {
	sc := d.Scan
	if sc == nil {
		return func(now time.Time) bool { return now.Sub(arrived) < p.turns.timeout }
	}

	// A scan skips the ranges that the kernel has cached.
	passedAt := sc.read + sc.chunks()*p.ChunkSize + sc.reach
	return func(now time.Time) bool { return !sc.HasStopped(now) && sc.read < passedAt }
}

// RestToKeep returns the batches of a download in an object that stay in memory after a turn that has
// read from it. The result is empty if the scan no longer needs the download.
//
// A turn ends within a batch, with which the next one begins. Until then, each fetch reads the headers of
// that batch and of the one before it, to which Kafka's index leads. That would keep a whole buffer for each
// partition. If memory is scarce, these batches are therefore worth a copy that frees more than a quarter.
func (p *Policy) RestToKeep(d *Demand, t *fetch.Table, object fetch.Hash, whole fetch.Span) fetch.Span {
	sc := d.Scan
	if sc.object != object || sc.off >= t.Size {
		return fetch.Span{}
	}
	start := t.Floor(max(0, t.Floor(sc.off)-1))
	if start >= whole.Hi {
		return fetch.Span{}
	}

	isScarce := 3*p.FirstAnswer*p.ReaderCount() > p.AheadMemory
	freesEnough := start-whole.Lo > (whole.Hi-whole.Lo)/4
	if isScarce && freesEnough && d.Bypasses() {
		return fetch.Span{Lo: start, Hi: whole.Hi}
	}
	return whole
}
