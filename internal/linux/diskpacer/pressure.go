package diskpacer

// pressure describes a disk that is nearly full. The zero value is a disk that is not.
type pressure struct {
	active bool
	lowest int64 // the fewest used bytes since the pressure began
	rising bool  // the usage is above that
}

// SetUsage tells the pacer how many of the disk's bytes are used, and whether that is nearly all. The
// caller repeats it every few seconds.
func (p *Pacer) SetUsage(used, total int64, nearlyFull bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	lowest := used
	if p.pressure.active {
		lowest = min(p.pressure.lowest, used)
	}
	noise := total / 1000 // such as the markers that an idle broker's uploads write
	p.pressure = pressure{active: nearlyFull, lowest: lowest, rising: nearlyFull && used > lowest+noise}
	p.urgent.Store(nearlyFull)
	p.dispatch()
}

// Urgent reports whether the disk is nearly full.
func (p *Pacer) Urgent() bool { return p.urgent.Load() }

// bypasses reports whether some work runs without pacing. While a nearly full disk fills further, that
// is the active work that frees space soonest. The caller holds p.mu.
func (p *Pacer) bypasses(work Work) bool {
	if p.off.Load() {
		return true
	}
	yieldsToSooner := work == Evict && p.queues[Compare].isActive()
	return p.pressure.rising && work.freesSpace() && !yieldsToSooner
}

// queueOf returns the queue for a new request. On a nearly full disk, an upload that began earlier may
// be the one for which an eviction waits. The caller holds p.mu.
func (p *Pacer) queueOf(work Work) Work {
	if p.pressure.active && work == Upload {
		return Evict
	}
	return work
}

// precedes reports whether some work has a higher priority than another. The caller holds p.mu.
func (p *Pacer) precedes(work, other Work) bool {
	if p.pressure.active && work.freesSpace() != other.freesSpace() {
		return work.freesSpace()
	}
	return work < other
}
