package coldread

import (
	"fmt"
	"os"
	"testing"
	"time"
)

// TestWorkers checks that one of a ring's workers stays free while the store is slow, and that all
// of them may wait for a fast store.
func TestWorkers(t *testing.T) {
	const thread, other = 4_194_303, 4_194_302 // the highest possible IDs, which are not in use
	nameThread(t, fmt.Sprint(ringWorker, thread))
	worker := Caller(nameThread(t, fmt.Sprint(ringWorker, thread)))
	var w workers
	const maxWaiting = 7
	segments := make([]Segment, maxWaiting+2)
	begun := time.Now().Add(time.Hour) // so that no end is late
	var ends []func()
	want := func(tid uint32, segment *Segment, after, want time.Duration) {
		t.Helper()
		limit, done := w.wait(ringOf(tid), tid, segment, maxWaiting, begun.Add(after))
		if limit != want {
			t.Errorf("%d reads wait, and the next one may for %v, want %v", len(ends), limit, want)
		}
		ends = append(ends, done)
	}
	for i := range maxWaiting {
		want([]uint32{thread, worker}[i%2], &segments[i], 0, 0)
	}
	want(thread, &segments[0], 0, 0) // the kernel's read-ahead, or another reader of the same bytes
	want(worker, &segments[maxWaiting], slowResponse/2, slowResponse)
	if w.mustYield(thread, maxWaiting, begun.Add(slowResponse)) {
		t.Error("a read must end although no thread has such workers")
	}
	want(thread, &segments[maxWaiting+1], 2*slowResponse, minWait)
	want(other, &segments[maxWaiting+1], time.Second, 0)
	for _, done := range ends {
		done()
	}
	w.forgetIdle(begun.Add(slowResponse + slowFor + time.Second))
	if len(w.rings) != 0 {
		t.Errorf("no worker waits any more, but %v is known", w.rings)
	}
	if got := ringOf(uint32(os.Getpid())); got != uint32(os.Getpid()) && got != thread {
		t.Errorf("a thread reads for %d", got)
	}
}

// The next read of a poll does not count the poll's own worker against itself.
func TestWorkerContinuesPoll(t *testing.T) {
	const maxWaiting = 7
	now := time.Now()
	r := ring{blocked: maxWaiting, counted: now}
	var polled, other Segment
	polled.served.Store(now.UnixNano())
	if r.isFull(&polled, maxWaiting, now) {
		t.Error("a poll may not continue")
	}
	if !r.isFull(&other, maxWaiting, now) || !r.isFull(&polled, maxWaiting, now.Add(slowResponse)) {
		t.Error("a new poll may occupy the last worker")
	}
}
