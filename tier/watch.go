package tier

// A Watch collects the partitions in which something changed that uploads or
// evictions may depend on. Each background loop has its own.
type Watch struct {
	v     *Volume
	c     chan struct{}
	dirty map[*Partition]struct{} // guarded by v.mu
}

// Watch starts a watch in which every partition counts as changed. Whoever uploads or
// evicts starts one first.
func (v *Volume) Watch() *Watch {
	v.noteCompacted()
	v.noteLeft()
	w := &Watch{v: v, c: make(chan struct{}, 1), dirty: map[*Partition]struct{}{}}
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, p := range v.partitions {
		if !p.hidden {
			w.dirty[p] = struct{}{}
		}
	}
	v.watches = append(v.watches, w)
	w.wake()
	return w
}

// C receives when Take has something to give.
func (w *Watch) C() <-chan struct{} { return w.c }

// Take returns the partitions that changed since the last call, in no order.
func (w *Watch) Take() []*Partition {
	w.v.mu.Lock()
	defer w.v.mu.Unlock()
	out := make([]*Partition, 0, len(w.dirty))
	for p := range w.dirty {
		out = append(out, p)
	}
	clear(w.dirty)
	return out
}

// Close ends the watch.
func (w *Watch) Close() {
	w.v.mu.Lock()
	defer w.v.mu.Unlock()
	for i, x := range w.v.watches {
		if x == w {
			w.v.watches = append(w.v.watches[:i:i], w.v.watches[i+1:]...)
			return
		}
	}
}

func (w *Watch) wake() {
	select {
	case w.c <- struct{}{}:
	default:
	}
}

// markDirty tells every watch of a partition. The caller holds v.mu.
func (v *Volume) markDirty(p *Partition) {
	if p.hidden {
		return // it is marked when it is read
	}
	for _, w := range v.watches {
		w.dirty[p] = struct{}{}
		w.wake()
	}
}
