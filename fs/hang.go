package fs

import (
	"cmp"
	"context"
	"math/rand/v2"
	"runtime/debug"
	"runtime/pprof"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/session"
)

// A request that ends with a lock held on which all others wait makes the daemon hang. Whoever started the daemon ends it by SIGABRT, and the next one
// repeats the request. That one does not know which request it was: all that are left had to wait. So after such an end it repeats them one after the
// other, before it reads new ones, and looks after each whether the locks are free. If they are not, it crashes in the name of that request, and the
// daemon after it treats the request as any that has crashed a daemon.
//
// A request that hangs alone, for example because it waits for the store, ends no daemon. It proves nothing either: behind it, a lock that is not free
// could be the fault of either. So the first request that takes long ends the search, and the rest is repeated at once. READs come last, because they
// are the ones that wait for the store. The order is another one each time.

const (
	// quickRequest is how long the search waits for the answer to a request.
	quickRequest = time.Second
	// aliveChecks times alivePause is how long the locks may not be free. A process that was stopped for that time has missed only one check.
	aliveChecks = 100
	alivePause  = 100 * time.Millisecond
)

// resume repeats the requests that an earlier daemon had read, and reads new ones. alive returns unless the daemon hangs.
func (d *device) resume(slots []session.RequestSlot, alive func()) {
	if d.last == "" {
		d.start()
		d.repeatAll(slots)
		return
	}
	d.begin(1)
	go func() {
		defer d.loopEnded()
		rest := d.repeatInTurn(slots, alive)
		pprof.SetGoroutineLabels(context.Background()) // the goroutines that read new requests would inherit the label
		d.start()
		d.repeatAll(rest)
	}()
}

// repeatInTurn repeats one request after the other, up to the first that takes long, and returns the others. If a request makes the daemon hang, it ends
// the process by a crash that names the request.
func (d *device) repeatInTurn(slots []session.RequestSlot, alive func()) []session.RequestSlot {
	rand.Shuffle(len(slots), func(i, k int) { slots[i], slots[k] = slots[k], slots[i] })
	slices.SortStableFunc(slots, func(a, b session.RequestSlot) int { return cmp.Compare(readsLast(a), readsLast(b)) })
	for i, slot := range slots {
		labelGoroutine(message(slot.Request()).unique())
		d.begin(1)
		quick := returns(func() { d.repeat(slot) }, 1, quickRequest)
		if !returns(alive, aliveChecks, alivePause) {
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

// returns runs f in another goroutine and reports whether it has returned at one of several checks, with a pause before each.
func returns(f func(), checks int, pause time.Duration) bool {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	for range checks {
		select {
		case <-done:
			return true
		case <-time.After(pause):
		}
	}
	return false
}
