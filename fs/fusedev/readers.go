package fusedev

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Start makes the device read requests.
func (d *Device) Start() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.hasEnded {
		d.running++
		go d.loop()
	}
}

// mayRead reports whether the calling goroutine should wait for another request, and if so counts
// it as idle. forgot is set if the goroutine has just handled a FORGET.
func (d *Device) mayRead(forgot bool) bool {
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
func (d *Device) requestRead(forgets bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.idle--
	if forgets {
		d.forgets++
	}
	if !d.hasEnded && d.idle == 0 && d.forgets < maxForgets && !d.opt.Saturated() {
		d.running++
		go d.loop()
	}
}

// readFailed records an error from reading a request.
func (d *Device) readFailed(err error) {
	d.mu.Lock()
	d.idle--
	d.mu.Unlock()
	switch err {
	case unix.ENODEV, unix.ECONNABORTED:
		// The connection has ended. The kernel returns ECONNABORTED if that happens after the read has
		// dequeued a request.
		d.End(nil)
	default:
		d.opt.Log.Error("cannot read FUSE requests any more", "err", err)
		d.Silence() // leave pending requests to the next daemon instead of failing them
		d.End(fmt.Errorf("read from /dev/fuse: %w", err))
	}
}

// End makes every goroutine exit after its current request. err is nil after an unmount.
func (d *Device) End(err error) {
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
	if !first {
		return
	}

	if err != nil {
		close(d.broken)
	}
	if d.opt.OnEnd != nil {
		d.opt.OnEnd()
	}
}

// Ended returns a channel that is closed when the device has ended and all handlers have returned.
func (d *Device) Ended() <-chan struct{} { return d.ended }

// Broken returns a channel that is closed if reading fails while the mount still exists.
func (d *Device) Broken() <-chan struct{} { return d.broken }

// Silence stops all replies and notifications. Unanswered requests stay in their slots, for the next
// daemon.
func (d *Device) Silence() { d.silent.Store(true) }

// IsSilent reports whether Silence has been called, which a broken device does itself.
func (d *Device) IsSilent() bool { return d.silent.Load() }

// Goroutines returns the number of the device's goroutines, and how many of them wait for a request.
func (d *Device) Goroutines() (running, idle int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.running, d.idle
}

// loopEnded records that a goroutine has exited.
func (d *Device) loopEnded() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.running--
	if d.running == 0 && d.hasEnded {
		close(d.ended)
	}
}

// Close releases all resources except the descriptor of /dev/fuse. The device must have ended.
func (d *Device) Close() {
	d.buffers.close()
	if d.requests != nil {
		_ = d.requests.Close()
	}
}

// Err returns the error that ended the device. It returns nil while the device is serving, and
// after an unmount.
func (d *Device) Err() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.err
}
