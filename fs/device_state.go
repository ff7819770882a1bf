package fs

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// start makes the device read requests.
func (d *device) start() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.hasEnded {
		d.running++
		go d.loop()
	}
}

// mayRead reports whether a goroutine shall wait for a request, and counts it as waiting. forgot means that it comes from a FORGET.
func (d *device) mayRead(forgot bool) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if forgot {
		d.forgets--
	}
	if d.hasEnded || d.idle > d.readers {
		return false
	}
	d.idle++
	return true
}

// requestRead notes that a goroutine has read a request. If no other one waits for the next request, it starts one, unless that request has to wait:
// behind maxForgets, or because the device is saturated.
//
// So a burst of gathered WRITEs is read as fast as it comes. Leaving it in the kernel saves a sixth of the processor time for appends, but makes no
// producer faster, and the requests behind the burst wait twice as long.
func (d *device) requestRead(forgets bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.idle--
	if forgets {
		d.forgets++
	}
	if !d.hasEnded && d.idle == 0 && d.forgets < maxForgets && !d.saturated() {
		d.running++
		go d.loop()
	}
}

// readFailed notes an error that ended the wait for a request.
func (d *device) readFailed(err error) {
	d.mu.Lock()
	d.idle--
	d.mu.Unlock()
	switch err {
	case unix.ENODEV:
		d.end(nil)
	default:
		d.log.Error("cannot read FUSE requests any more", "err", err)
		if d.hasSuccessor {
			d.silent.Store(true) // the next daemon answers what is unanswered now, and not with an error
		}
		d.end(fmt.Errorf("read from /dev/fuse: %w", err))
	}
}

// end makes every goroutine end after its current request. err is nil if the mount is gone.
func (d *device) end(err error) {
	d.mu.Lock()
	first := !d.hasEnded
	if first {
		d.hasEnded, d.err = true, err
		if d.running == 0 {
			close(d.ended)
		}
	}
	d.mu.Unlock()
	if first {
		if err != nil {
			close(d.broken)
		}
		d.onEnd()
	}
}

// loopEnded notes that a goroutine has ended.
func (d *device) loopEnded() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.running--
	if d.running == 0 && d.hasEnded {
		close(d.ended)
	}
}

// close releases everything but fd. The device has ended.
func (d *device) close() {
	d.buffers.close()
	if d.requests != nil {
		_ = d.requests.Close()
	}
}

// cause returns why the device ended. It is nil if the mount is gone, and while the device serves.
func (d *device) cause() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.err
}
