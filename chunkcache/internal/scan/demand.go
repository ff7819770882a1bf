package chunkcache

import "time"

const (
	// lingerTime is how long read-ahead waits in memory for a reader that has paused.
	lingerTime = 600 * time.Millisecond
	// sendLingerTime is the same for the data of a predicted send. It is shorter, because that data
	// occupies the send window.
	sendLingerTime = 250 * time.Millisecond
)

// demand is what the policy knows about the readers of one download. It decides how long the data
// lingers in memory, and whether it is written.
type demand struct {
	scan      *scan // the sequential reader for which the data is fetched, or nil
	scattered bool  // only the range of one random read; the caller sets it if missPlan.fill is empty
	keep      bool  // another reader wants the data too
	again     bool  // an earlier scan has bypassed the disk with the data
	trailEnd  int64 // the value of scan.read at which the data leaves the trail; 0 until it is consumed
}

// noteReader records that sc, or some other reader if sc is nil, is reading a download of class k.
func (d *demand) noteReader(sc *scan, k class) {
	switch {
	case d.scan == sc:
	case d.scan != nil:
		d.keep = true
	case sc.takesTurns(), sc.bypass && !k.isForRound(): // the read-ahead was late, so the reader has requested the data itself
		d.scan = sc
	}
}

// isPassed reports whether d has left the trail of its scan.
func (d *demand) isPassed() bool { return d.trailEnd > 0 && d.scan.read >= d.trailEnd }

// joinTrail adds a download that a reader has consumed to the trail of its scan, if it has a scan.
func (d *demand) joinTrail(changed chan struct{}) {
	if d.scan != nil && d.trailEnd == 0 {
		d.trailEnd = d.scan.read + d.scan.trailSize
		d.scan.trail = append(d.scan.trail, trailEntry{d.trailEnd, changed})
	}
}

// isForTurn reports whether a download of class k is for one of the readers of a wide cache.
func (p *scanPolicy) isForTurn(d *demand, k class) bool {
	if d.scan != nil {
		return d.scan.takesTurns()
	}
	return p.isWide() && !d.scattered && k != warming
}

// staysInMemory reports whether a download is expected to need no disk space before it is read.
func (p *scanPolicy) staysInMemory(d *demand, k class) bool { return d.bypasses() || p.isForTurn(d, k) }

// lingerDeadline returns when the data of a scan or a send stops lingering unless its reader continues.
func (p *scanPolicy) lingerDeadline(d *demand, k class, isConsumed bool, arrived time.Time) time.Time {
	switch {
	case d.scan.takesTurns(): // expectation applies instead
		return arrived
	case d.bypasses() && !d.isPassed():
		return d.scan.lastRead.Add(scanTimeout)
	case isConsumed || d.keep:
		return arrived
	case k == sending:
		return arrived.Add(min(p.lingerTime, sendLingerTime))
	}
	return d.scan.lastRead.Add(p.lingerTime)
}

// expectation returns a function that reports whether a reader may still come for a download that
// has just arrived for a turn.
func (p *scanPolicy) expectation(d *demand, arrived time.Time) func(now time.Time) bool {
	sc := d.scan
	if sc == nil {
		return func(now time.Time) bool { return now.Sub(arrived) < p.turns.timeout }
	}

	// A scan skips the ranges that the kernel has cached.
	passedAt := sc.read + sc.chunks()*p.chunkSize + sc.reach
	return func(now time.Time) bool { return !sc.hasStopped(now) && sc.read < passedAt }
}

// restToKeep returns the batches of a download that stay in memory after a turn that has ended at pos.
// A turn ends within a batch, which would keep a whole buffer for each partition. If memory is scarce,
// the unread batches are therefore worth a copy that frees more than a quarter.
func (p *scanPolicy) restToKeep(d *demand, t *table, whole span, pos int64) span {
	isScarce := 3*p.firstAnswer*p.readerCount() > p.aheadMemory
	start := t.floor(pos)
	freesEnough := start-whole.lo > (whole.hi-whole.lo)/4
	if isScarce && freesEnough && d.bypasses() {
		return span{start, whole.hi}
	}
	return whole
}
