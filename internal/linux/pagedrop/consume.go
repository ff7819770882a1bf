package pagedrop

import (
	"time"

	"github.com/tierfs/tierfs/internal/linux"
)

// consumeAfter is how long the small writes of a file accumulate for Options.Consume. That does not
// wait for the drop, because the kernel may reclaim a page once it has written it back.
const consumeAfter = 10 * time.Second

// noteUnconsumed records a write to a region. The caller holds d.mu.
func (d *Dropper) noteUnconsumed(r region) {
	_, known := d.unconsumed[r.file]
	switch {
	case d.opt.Consume == nil:
	case r.end == r.start+regionBytes:
		d.unconsumed[r.file] = r.accessed
	case !known:
		d.unconsumed[r.file] = r.accessed.Add(consumeAfter)
	}
}

// consume calls Options.Consume for the files that are due, unless stop is closed.
func (d *Dropper) consume(stop <-chan struct{}) {
	for _, file := range d.takeUnconsumed() {
		select {
		case <-stop:
			return
		default:
			d.opt.Consume(file)
		}
	}
}

func (d *Dropper) takeUnconsumed() (files []linux.Handle) {
	d.mu.Lock()
	defer d.mu.Unlock()

	now := time.Now()
	for file, due := range d.unconsumed {
		if !now.Before(due) {
			delete(d.unconsumed, file)
			files = append(files, file)
		}
	}
	return files
}

// mayDrop reports whether the consumer is done with a region's pages below end, or has had its time.
func (d *Dropper) mayDrop(r region, end int64) bool {
	return d.opt.Consume == nil || d.opt.Consume(r.file) >= end || r.checks == maxChecks
}
