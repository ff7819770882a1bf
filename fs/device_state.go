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

// mayRead reports whether the calling goroutine should wait for another request, and if so counts
// it as idle. forgot is set if the goroutine has just handled a FORGET.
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

// requestRead records that a goroutine has read a request. If no other goroutine is idle, it starts
// a new one, unless maxForgets is reached or the device is saturated.
//
// A burst of write-back WRITEs is therefore read as fast as it arrives. Leaving the burst queued in
// the kernel saves a sixth of the CPU time for appends, but makes no producer faster, and doubles
// the latency of the requests behind the burst.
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

// readFailed records an error from reading a request.
func (d *device) readFailed(err error) {
	d.mu.Lock()
	d.idle--
	d.mu.Unlock()
	switch err {
	case unix.ENODEV, unix.ECONNABORTED:
		// The connection has ended. The kernel returns ECONNABORTED if that happens after the read has
		// dequeued a request.
		d.end(nil)
	default:
		d.log.Error("cannot read FUSE requests any more", "err", err)
		d.silent.Store(true) // leave pending requests to the next daemon instead of failing them
		d.end(fmt.Errorf("read from /dev/fuse: %w", err))
	}
}

// end makes every goroutine exit after its current request. err is nil after an unmount.
func (d *device) end(err error) {
	d.mu.Lock()
	first := !d.hasEnded
	if first {
		d.hasEnded = true
		d.err = err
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

// loopEnded records that a goroutine has exited.
func (d *device) loopEnded() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.running--
	if d.running == 0 && d.hasEnded {
		close(d.ended)
	}
}

// close releases all resources except fd. The device must have ended.
func (d *device) close() {
	d.buffers.close()
	if d.requests != nil {
		_ = d.requests.Close()
	}
}

// cause returns the error that ended the device. It returns nil while the device is serving, and
// after an unmount.
func (d *device) cause() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.err
}
