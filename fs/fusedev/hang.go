package fusedev

import (
	"cmp"
	"context"
	"math/rand/v2"
	"runtime/debug"
	"runtime/pprof"
	"slices"
	"time"

	"github.com/tierfs/tierfs/fs/session"
)

// This file finds poison requests that hang the daemon. A request that never releases a lock that
// all other requests need hangs the daemon. The supervisor then aborts the daemon with SIGABRT, and
// the next daemon replays the request. That daemon cannot tell which request was at fault, because
// all of them were blocked. It therefore replays them one at a time before it reads new requests,
// and checks after each one that the locks are free. If they are not, it crashes deliberately with
// that request's label, and the daemon after it treats the request like any other that has crashed
// a daemon.
//
// A request that blocks only itself, for example because it waits for the store, does not end the
// daemon. However, while it is still running, a stuck lock could be the fault of either this
// request or the next. The first slow request therefore ends the search, and the rest are replayed
// concurrently. READs come last, because they are the requests that wait for the store. Apart from
// that, the order is random.

const (
	// replayWait is how long the search waits for a replayed request to finish.
	replayWait = time.Second
	// livenessChecks times livenessInterval is how long the locks may stay held. The time is split into
	// checks so that a process that was suspended for that long misses only one check.
	livenessChecks   = 100
	livenessInterval = 100 * time.Millisecond
)

// Resume replays the requests that a previous daemon had read, and starts reading new requests.
// alive must return unless the daemon hangs.
func (d *Device) Resume(slots []session.RequestSlot, alive func()) {
	if d.lastCrash == "" {
		d.Start()
		d.replayAll(slots)
		return
	}
	d.addRunning(1)
	go func() {
		defer d.loopEnded()
		rest := d.replaySerially(slots, alive)
		pprof.SetGoroutineLabels(context.Background()) // the goroutines that read new requests would inherit the label
		d.Start()
		d.replayAll(rest)
	}()
}

// replaySerially replays requests one at a time, up to and including the first slow request, and
// returns the rest. If a request hangs the daemon, replaySerially crashes the process with that
// request's label.
func (d *Device) replaySerially(slots []session.RequestSlot, alive func()) []session.RequestSlot {
	rand.Shuffle(len(slots), func(i, k int) { slots[i], slots[k] = slots[k], slots[i] })
	slices.SortStableFunc(slots, func(a, b session.RequestSlot) int { return cmp.Compare(readsLast(a), readsLast(b)) })
	for i, slot := range slots {
		labelGoroutine(message(slot.Request()).unique())
		d.addRunning(1)
		quick := returnsWithin(func() { d.replay(slot) }, 1, replayWait)
		if !returnsWithin(alive, livenessChecks, livenessInterval) {
			debug.SetTraceback("all")
			panic("a replayed request hangs the daemon")
		}
		if !quick {
			return slots[i+1:]
		}
	}
	return nil
}

func readsLast(s session.RequestSlot) int {
	if message(s.Request()).opcode() == opRead {
		return 1
	}
	return 0
}

// returnsWithin runs f in another goroutine, and reports whether f returns within the given number
// of checks, each of which waits for up to interval.
func returnsWithin(f func(), checks int, interval time.Duration) bool {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	for range checks {
		select {
		case <-done:
			return true
		case <-time.After(interval):
		}
	}
	return false
}
